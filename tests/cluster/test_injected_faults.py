"""`Cluster.inject` and the real events, on one cluster with TLS and SASL."""

import contextlib
import copy
import subprocess
import sys

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from odradek import Cluster, ClusterError
from odradek.cluster.records import client_security
from odradek.dev.faults.parts import selectors_of
from odradek.dev.faults.rules import CLIENT_APIS
from odradek.errors import ClusterTimeoutError, FaultNotFiredError, InvalidFaultError
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.network.protocol.messages.list_groups import ListGroupsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.timer.clock import SystemClock
from tests.support.polling import eventually
from tests.support.wire import batch, fetch_request, fresh_name, produce_request

ERROR = ErrorCode.POLICY_VIOLATION
"""No request of these tests gets it by itself."""
LOGIN = ("SaslHandshake", "SaslAuthenticate")


@pytest.fixture(scope="module")
def cluster():
    small = {"offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 2}
    with Cluster(
        2,
        small | {"group.consumer.heartbeat.interval.ms": 200, "group.consumer.min.heartbeat.interval.ms": 200},
        security="SASL_SSL",
    ) as made:
        yield made


@pytest.fixture
def topic(cluster):
    name = fresh_name()
    cluster.create_topic(name, 2)
    return name


def connect(cluster, broker=0, client_id="test"):
    host, port = cluster.bootstrap_servers.split(",")[broker].split(":")
    wrap = client_security(cluster._known("own_client"), SystemClock())
    return Connection(host, int(port), client_id, SystemClock(), wrap=wrap)


def values(cluster, topic):
    return [each.value for each in cluster.consume(topic)]


def filled(struct, version, name, topic_id):
    """A request with one entry in each list, which says `name` wherever it has a string."""

    def value(field):
        if field.kind == "array":
            return [value(field.element)]
        if field.kind == "struct":
            return filled(field.struct, version, name, topic_id)
        special = {"acks": 1, "resource_type": 2, "session_epoch": -1, "replica_id": -1}
        plain = {"string": name, "uuid": topic_id, "records": batch([b"x"])}
        return special.get(field.name, plain.get(field.kind, field.default))

    return struct(**{each.name: value(each) for each in struct.FIELDS if version in each.versions and each.tag is None})


def codes(value):
    """Every error code in a response."""
    if isinstance(value, list):
        return [code for each in value for code in codes(each)]
    return [
        code
        for field in getattr(value, "FIELDS", ())
        for found in [getattr(value, field.name)]
        for code in ([found] if field.name in ("error_code", "partition_error_code") else codes(found))
    ]


@pytest.fixture(scope="module")
def target(cluster):
    """A topic, its id, and the versions that are served."""
    cluster.create_topic("target", 2)
    with cluster._exchange("target", 30)._client as client, connect(cluster) as connection:
        served = connection.call(ApiVersionsRequest(client_software_name="a", client_software_version="1"), 3).api_keys
        yield "target", client.topic("target").topic_id, {each.api_key: each for each in served}


@pytest.mark.parametrize("api", [name for name in CLIENT_APIS if name not in LOGIN])
def test_every_version_of_every_api_carries_the_error(cluster, target, api):
    name, topic_id, served = target
    spec = CLIENT_APIS[api]
    if spec.key not in served:
        assert "Telemetry" in api  # served only with a receiver
        return
    last = 3 if api == "AddPartitionsToTxn" else served[spec.key].max_version  # the later ones are for brokers
    versions = range(served[spec.key].min_version, last + 1)
    selectors = selectors_of(spec) - ({"transactional_id"} if api in ("FindCoordinator", "Produce") else set())
    for wanted in [{}, *({each: 0 if each == "partition" else name} for each in selectors)]:
        with cluster.inject(api, error=ERROR.name, times=None, **wanted) as fault, connect(cluster) as connection:
            for version in versions:
                response = connection.call(filled(spec.request, version, name, topic_id), version)
                assert ERROR in codes(response), (version, wanted, response)
        assert fault.hits == len(versions)


@pytest.mark.parametrize("api", [name for name, spec in CLIENT_APIS.items() if "topic" in selectors_of(spec)])
def test_an_error_of_partitions_is_not_given_to_the_group_or_the_response(cluster, target, api):
    name, topic_id, served = target
    spec, error = CLIENT_APIS[api], ErrorCode.TOPIC_AUTHORIZATION_FAILED
    last = 3 if api == "AddPartitionsToTxn" else served[spec.key].max_version
    with cluster.inject(api, error=error.name, times=None), connect(cluster) as connection:
        for version in range(served[spec.key].min_version, last + 1):
            response = connection.call(filled(spec.request, version, name, topic_id), version)
            assert error in codes(response), (version, response)
            above = [getattr(each, "error_code", 0) for each in (response, *getattr(response, "groups", ()))]
            assert (error in above) == (api == "ShareFetch"), (version, response)


@pytest.mark.parametrize("applied", [False, True])
@pytest.mark.parametrize("version", [3, 9, 12])
def test_only_the_selected_partition_fails(cluster, topic, applied, version):
    cluster.move_leader(topic, 0, to=0)
    cluster.move_leader(topic, 1, to=0)
    request = produce_request(topic, batch([b"0"]))
    request.topic_data[0].partition_data += (
        produce_request(topic, batch([b"1"]), partition=1).topic_data[0].partition_data
    )
    with connect(cluster) as connection:
        with cluster.inject("Produce", topic=topic, partition=1, error=ERROR.name, applied=applied):
            (answer,) = connection.call(request, version).responses
        assert [(each.index, each.error_code) for each in answer.partition_responses] == [(0, 0), (1, ERROR)]
        assert sorted(values(cluster, topic)) == [b"0", b"1"][: 1 + applied]
        fetch = fetch_request(topic, 0)
        fetch.topics[0].partitions.append(copy.copy(fetch.topics[0].partitions[0]))
        fetch.topics[0].partitions[1].partition = 1
        with cluster.inject("Fetch", partition=1, error=ERROR.name, applied=applied):
            (answer,) = connection.call(fetch, 12).responses
        assert [(each.error_code, bool(each.records)) for each in answer.partitions] == [(0, True), (ERROR, False)]


@pytest.mark.parametrize(
    ("first", "code", "stored"),
    [
        ({"error": ERROR.name}, ERROR, [b"2"]),
        ({"error": ERROR.name, "applied": True}, ERROR, [b"0", b"2"]),
        ({"delay": 0.01}, 0, [b"0", b"2"]),
    ],
)
def test_each_part_of_a_request_gets_the_oldest_fault_that_selects_it(cluster, first, code, stored):
    cluster.create_topic(topic := fresh_name(), 3)
    request = produce_request(topic, None)
    partitions = request.topic_data[0].partition_data = []
    for number in range(3):
        cluster.move_leader(topic, number, to=0)
        partitions += produce_request(topic, batch([b"%d" % number]), partition=number).topic_data[0].partition_data
    with (
        cluster.inject("Produce", topic=topic, partition=0, **first),
        cluster.inject("Produce", topic=topic, partition=0, error="INVALID_RECORD") as queued,
        cluster.inject("Produce", topic=topic, partition=1, error="MESSAGE_TOO_LARGE"),
        connect(cluster) as connection,
    ):
        (answer,) = connection.call(request, 9).responses
        found = {each.index: each.error_code for each in answer.partition_responses}
        assert (found, queued.hits) == ({0: code, 1: ErrorCode.MESSAGE_TOO_LARGE, 2: 0}, 0)
        assert sorted(values(cluster, topic)) == stored
        assert ErrorCode.INVALID_RECORD in codes(connection.call(request, 9))


def test_a_metadata_fault_adds_no_topics_to_the_response(cluster, topic):
    cluster.create_topic("_schemas")  # which alice may not describe
    with cluster.inject("Metadata", topic=topic, error=ERROR.name, times=None), connect(cluster) as connection:
        found = AdminClient(cluster.client_config_of("alice")).list_topics(timeout=30).topics
        assert [name for name in found if found[name].error] == [topic]
        response = connection.call(MetadataRequest(topics=[MetadataRequestTopic(name=topic)]), 0)
        assert [(each.name, each.error_code) for each in response.topics] == [(topic, ERROR)]


def test_a_fetch_session_is_hit_too(cluster, topic):
    request = fetch_request(topic, 0)
    request.session_epoch = request.max_wait_ms = 0
    with connect(cluster, cluster.leader(topic, 0)) as connection:
        incremental = type(request)(session_id=connection.call(request, 12).session_id, session_epoch=1)
        assert incremental.session_id
        with cluster.inject("Fetch", topic=topic, error=ERROR.name):
            assert connection.call(incremental, 12).error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
            assert ERROR in codes(connection.call(request, 12))


def test_the_count_holds_across_brokers_and_selectors_spare_others(cluster):
    with connect(cluster, 0) as first, connect(cluster, 1) as second, connect(cluster, 1, "other") as other:

        def errors(*connections):
            return [each.call(ListGroupsRequest(), 0).error_code == ERROR for each in connections]

        with cluster.inject("ListGroups", error=ERROR.name, times=3):
            assert errors(first, second, first, second) == [True, True, True, False]
        with cluster.inject("ListGroups", error=ERROR.name, times=None, broker=1, client_id="test"):
            assert errors(first, second, other) == [False, True, False]
        assert errors(second) == [False]


@pytest.mark.parametrize("applied", [False, True])
def test_a_delay_and_a_disconnect(cluster, topic, applied):
    with connect(cluster, cluster.leader(topic, 0)) as connection:
        with cluster.inject("Produce", delay=0.3, applied=applied):
            start = SystemClock().monotonic_ms()
            assert codes(connection.call(produce_request(topic, batch([b"late"])), 9)) == [0]
            assert SystemClock().monotonic_ms() - start >= 290
        with cluster.inject("Produce", disconnect=True, applied=applied), pytest.raises(ConnectionFailed):
            connection.call(produce_request(topic, batch([b"lost"])), 9)
    assert values(cluster, topic) == [b"late", b"lost"][: 1 + applied]


def test_replication_and_the_fixtures_are_never_hit(cluster):
    faults = [cluster.inject(api, disconnect=True, times=None) for api in CLIENT_APIS]
    cluster.create_topic("spared", config={"min.insync.replicas": 2})
    cluster.produce("spared", "a")
    cluster.move_leader("spared")
    assert values(cluster, "spared") == [b"a"]
    for fault in faults:
        fault.remove()
    assert [each for each in faults if each.hits] == []


def test_librdkafka_reports_the_errors(cluster, topic):
    admin = AdminClient(cluster.client_config)
    with cluster.inject("CreateTopics", topic="no", error=ERROR.name):
        results = admin.create_topics([NewTopic("no", 1), NewTopic("yes", 1)])
        assert results["no"].exception(30).args[0].code() == ERROR
        assert results["yes"].exception(30) is None
    with cluster.inject("Metadata", topic=topic, error="TOPIC_AUTHORIZATION_FAILED", times=None):
        found = admin.list_topics(timeout=30).topics
    assert [name for name in found if found[name].error] == [topic]
    assert len(found) > 1
    with contextlib.closing(Consumer({**cluster.client_config, "group.id": topic})) as consumer:
        fault = cluster.inject("OffsetFetch", group=topic, error="GROUP_AUTHORIZATION_FAILED")
        with fault, pytest.raises(KafkaException) as refusal:
            consumer.committed([TopicPartition(topic, 0)], 30)
        assert refusal.value.args[0].code() == KafkaError.GROUP_AUTHORIZATION_FAILED
        with cluster.inject("OffsetFetch", group=topic, error="UNSTABLE_OFFSET_COMMIT"):  # which it retries
            assert consumer.committed([TopicPartition(topic, 0)], 30)[0].error is None
    producer = Producer(cluster.client_config)
    with cluster.inject("Produce", topic=topic, error="NOT_ENOUGH_REPLICAS", times=2) as fault:
        producer.produce(topic, "a")
        producer.flush(30)
    assert (fault.hits, values(cluster, topic)) == (2, [b"a"])


def test_a_fault_that_never_fired_fails(cluster):
    fault = cluster.inject("Produce", delay=1, topic="idle")
    with pytest.raises(ClusterTimeoutError):
        fault.wait(timeout=0.05)
    with pytest.raises(FaultNotFiredError, match=r"Fault\(Produce, delay=1, topic='idle'\) never fired"), fault:
        pass
    with pytest.raises(KeyError) as own, cluster.inject("Produce", delay=1):
        raise KeyError
    assert "never fired" in own.value.__notes__[0]


@pytest.mark.parametrize(
    ("api", "arguments", "reason"),
    [
        ("Produse", {"delay": 1}, "did you mean Produce"),
        ("LeaderAndIsr", {"delay": 1}, "no client API"),
        ("Produce", {"error": "NOT_ENOUGH_REPLICA"}, "did you mean NOT_ENOUGH_REPLICAS"),
        ("Produce", {"error": "NONE"}, "no error"),
        ("Produce", {"delay": 1, "group": "g"}, "cannot be selected by group"),
        ("Produce", {"applied": True}, "needs an error"),
        ("Produce", {"error": ERROR.name, "disconnect": True}, "cannot be combined"),
        ("Produce", {"delay": float("inf")}, "delay must be"),
        ("Produce", {"delay": 1, "times": 0}, "times must be"),
        ("Produce", {"delay": 1, "broker": 2}, "broker must be"),
        ("Produce", {"disconnect": "no"}, "disconnect must be"),
        ("Produce", {"delay": 1, "applied": "false"}, "applied must be"),
        ("Produce", {"delay": -1}, "delay must be"),
        ("Produce", {"delay": 1, "topic": 1}, "topic must be"),
        ("Produce", {"delay": 1, "topic": b"t"}, "topic must be"),
    ],
)
def test_a_fault_that_cannot_fire_is_refused(cluster, api, arguments, reason):
    with pytest.raises(InvalidFaultError, match=reason):
        cluster.inject(api, **arguments)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_rebalance_reaches_the_members(cluster, topic, protocol):
    with pytest.raises(ClusterError, match="has no members"):
        cluster.rebalance(topic)
    settings = {"group.id": topic, "group.protocol": protocol}
    settings |= {"heartbeat.interval.ms": 100} if protocol == "classic" else {}
    assignments = []
    with contextlib.closing(Consumer(cluster.client_config | settings)) as consumer:
        consumer.subscribe([topic], on_assign=lambda _, partitions: assignments.extend(partitions))
        eventually(lambda: consumer.poll(0.05) or len(assignments) == 2)
        cluster.rebalance(topic)
        eventually(lambda: consumer.poll(0.05) or len(assignments) == 4)


def test_events_that_cannot_happen_are_refused(cluster, topic):
    with pytest.raises(ClusterError, match="there is no partition"):
        cluster.leader(topic, 2)
    with pytest.raises(ClusterError, match="transactional id nobody"):
        cluster.fence("nobody")
    with pytest.raises(ClusterError, match="no schema registry"):
        cluster.stop_schema_registry()
    cluster.create_topic("single", replication_factor=1)
    with pytest.raises(ClusterError, match="no other replica"):
        cluster.move_leader("single")


def test_a_stopped_broker_hands_over_and_obeys_faults_when_it_is_back(cluster, topic):
    stopped = cluster.coordinator("g")
    cluster.move_leader(topic, 0, to=stopped)
    with cluster.inject("ListGroups", disconnect=True):
        cluster.stop_broker(stopped)
        assert (cluster.running(), cluster.leader(topic, 0)) == ([1 - stopped], 1 - stopped)
        assert cluster.coordinator("g") == 1 - stopped
        cluster.start_broker(stopped)
        with connect(cluster, stopped) as connection, pytest.raises(ConnectionFailed):
            connection.call(ListGroupsRequest(), 0)


@pytest.mark.parametrize(
    ("call", "arguments"),
    [
        ("leader", [1]),
        ("coordinator", [None]),
        ("rebalance", ["\ud800"]),
        ("fence", ["x" * 70_000]),
        ("coordinator", ["x" * 2_000_000]),
        ("create_topic", ["wide", 2**40]),
        ("delete_topic", [5]),
    ],
)
def test_a_wrong_argument_does_not_end_the_cluster(cluster, call, arguments):
    with pytest.raises(ClusterError):
        getattr(cluster, call)(*arguments)
    assert cluster.running() == [0, 1]


def test_a_production_broker_does_not_load_the_faults():
    program = "import sys, odradek.cli.servers.server, odradek.broker.server.process; print(*sys.modules)"
    assert "odradek.dev" not in subprocess.check_output([sys.executable, "-c", program], text=True)
