"""Injected errors and events, beside the real thing, for every group protocol and assignor; and the calls that wait."""

import contextlib
import threading
import time
from datetime import UTC, datetime, timedelta
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer

from odradek import Cluster, ClusterError
from odradek.client.groups.view import view
from odradek.errors import ClusterTimeoutError, InvalidFaultError
from tests.support.polling import eventually
from tests.support.wire import fresh_name

CLASSIC = {"heartbeat.interval.ms": 100, "session.timeout.ms": 600_000, "max.poll.interval.ms": 600_000}
"""No test outlasts a session, so a member that is left behind in its group fails it."""
GROUPS = {
    **{
        each: CLASSIC | {"partition.assignment.strategy": each}
        for each in ("range", "roundrobin", "cooperative-sticky")
    },
    **{
        f"consumer-{each}": {"group.protocol": "consumer", "group.remote.assignor": each}
        for each in ("uniform", "range")
    },
}


@pytest.fixture(scope="module")
def cluster():
    config = {"offsets.topic.num.partitions": 2, "transaction.state.log.num.partitions": 2}
    config |= {"share.coordinator.state.topic.num.partitions": 2}
    for kind in ("consumer", "share"):
        config |= {f"group.{kind}.heartbeat.interval.ms": 100, f"group.{kind}.min.heartbeat.interval.ms": 100}
        config |= {f"group.{kind}.session.timeout.ms": 600_000, f"group.{kind}.max.session.timeout.ms": 600_000}
    with Cluster(2, config) as made:
        yield made


@pytest.fixture
def topic(cluster):
    cluster.create_topic(name := fresh_name(), 2)
    return name


class Member:
    """A consumer that polls in a thread, in the group of its topic's name."""

    def __init__(self, cluster, topic, settings, commits=False):
        self.events, self.values, self.owned, self.errors, self.stops = [], [], set(), [], False
        settings = {"group.id": topic, "enable.auto.commit": False, "log_level": 0} | settings
        self.consumer, self.commits = Consumer(cluster.client_config | settings), commits
        self.consumer.subscribe([topic], **{f"on_{each}": self.noting(each) for each in ("assign", "revoke", "lost")})
        self.thread = threading.Thread(target=self.run)

    def noting(self, event):
        def note(_, partitions):
            numbers = {each.partition for each in partitions}
            self.owned = self.owned | numbers if event == "assign" else self.owned - numbers
            self.events += [event] if numbers else []

        return note

    def run(self):
        while not self.stops:
            if (message := self.consumer.poll(0.05)) is not None and message.error():
                self.errors.append(message.error().name())
            elif message is not None:
                self.values.append(message.value())
                with contextlib.suppress(KafkaException):
                    self.commits and self.consumer.commit(message, asynchronous=False)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.stops = True
        self.thread.join()
        self.consumer.close()


def members(cluster, group):
    with cluster._exchange(group, 30)._client as client:
        return [each.member_id for each in view(client, group).members]


def events_after(cluster, member, group, cause):
    """What the member is told until it has both partitions again."""
    eventually(lambda: len(member.owned) == 2)
    cluster.wait_for_assignment(group)
    member.events.clear()
    cause()
    eventually(lambda: member.events and len(member.owned) == 2, lambda: member.events)
    assert len(members(cluster, group)) == 1
    return list(member.events)


@pytest.mark.parametrize("is_static", [False, True])
@pytest.mark.parametrize("kind", GROUPS)
def test_an_error_about_the_member_is_like_its_removal(cluster, topic, kind, is_static):
    is_classic = "heartbeat.interval.ms" in GROUPS[kind]
    errors = [("OffsetCommit", "UNKNOWN_MEMBER_ID")]
    if is_classic:
        errors += [("Heartbeat", "UNKNOWN_MEMBER_ID"), ("Heartbeat", "ILLEGAL_GENERATION")]
        errors += [("OffsetCommit", "ILLEGAL_GENERATION")]
    else:
        errors += [("ConsumerGroupHeartbeat", each) for each in ("UNKNOWN_MEMBER_ID", "FENCED_MEMBER_EPOCH")]
    settings = GROUPS[kind] | ({"group.instance.id": "one"} if is_static else {})
    with Member(cluster, topic, settings, commits=True) as member:

        def remove():
            cluster._ask("remove_member", arguments=[topic, *members(cluster, topic)])

        real = events_after(cluster, member, topic, remove)
        assert real == ["lost", "assign"]
        for api, error in errors:

            def inject(api=api, error=error):
                cluster.inject(api, group=topic, error=error)
                if api == "OffsetCommit":
                    cluster.produce(topic, "a")

            assert events_after(cluster, member, topic, inject) == real, (api, error)


@pytest.mark.parametrize("kind", GROUPS)
def test_a_rebalance_is_like_a_visit_of_another_consumer(cluster, topic, kind):
    def visit():
        with Member(cluster, topic, GROUPS[kind]) as other:
            eventually(lambda: other.owned)

    with Member(cluster, topic, GROUPS[kind]) as member:
        real = events_after(cluster, member, topic, visit)
        assert (
            events_after(cluster, member, topic, lambda: cluster.rebalance(topic)) == real[:2] == ["revoke", "assign"]
        )
        with Member(cluster, topic, GROUPS[kind]) as other:
            eventually(lambda: len(member.owned) == len(other.owned) == 1)
            cluster.wait_for_assignment(topic, 2)
            swapped = (other.owned, member.owned)
            cluster.rebalance(topic)
            eventually(lambda: (member.owned, other.owned) == swapped)
            assert "lost" not in member.events + other.events


@pytest.mark.parametrize("kind", ["range", "roundrobin", "cooperative-sticky"])
def test_rebalance_in_progress_begins_one_for_the_whole_group(cluster, topic, kind):
    with Member(cluster, topic, GROUPS[kind] | {"client.id": "hit"}), Member(cluster, topic, GROUPS[kind]) as other:
        eventually(lambda: len(other.owned) == 1)
        cluster.wait_for_assignment(topic, 2)
        swapped = {0, 1} - other.owned
        with cluster.inject("Heartbeat", group=topic, client_id="hit", error="REBALANCE_IN_PROGRESS"):
            eventually(lambda: other.owned == swapped)


@pytest.mark.parametrize(("api", "error"), [("EndTxn", "PRODUCER_FENCED"), ("Produce", "INVALID_PRODUCER_EPOCH")])
def test_a_fenced_producer_leaves_no_open_transaction(cluster, topic, api, error):
    producer = Producer(cluster.client_config | {"transactional.id": topic, "transaction.timeout.ms": 600_000})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce(topic, "aborted", partition=0)
    producer.flush(30)
    with cluster.inject(api, transactional_id=topic, error=error), pytest.raises(KafkaException):  # noqa: PT012
        producer.produce(topic, "aborted too", partition=0)
        producer.commit_transaction(30)
    cluster.produce(topic, "visible")
    assert cluster.consume(topic, 1)[0].value == b"visible"


def test_a_fetch_fault_hits_a_consumer_that_is_waiting(cluster, topic):
    with Member(cluster, topic, GROUPS["range"] | {"fetch.wait.max.ms": 50_000}) as member:
        cluster.wait_for_assignment(topic)
        with cluster.inject("Fetch", topic=topic, partition=0, error="TOPIC_AUTHORIZATION_FAILED"):
            cluster.produce(topic, "a")
            eventually(lambda: member.errors or member.values)
            assert member.errors == ["TOPIC_AUTHORIZATION_FAILED"]


def test_after_lets_requests_pass(cluster, topic):
    producer, errors = Producer(cluster.client_config), []
    with cluster.inject("Produce", topic=topic, error="INVALID_RECORD", after=2, times=2):
        for _ in range(5):
            producer.produce(topic, "a", on_delivery=lambda error, _: errors.append(bool(error)))
            producer.flush(30)
    assert errors == [False, False, True, True, False]
    with pytest.raises(InvalidFaultError, match="after must be"):
        cluster.inject("Produce", delay=1, after=-1)


def test_faults_of_the_registry(cluster):
    with pytest.raises(InvalidFaultError, match="has no schema registry"):
        cluster.inject("SchemaRegistry", error=503)
    url = cluster.start_schema_registry().url + "/subjects"
    with cluster.inject("SchemaRegistry", error=503, after=1):
        urlopen(url).close()
        with pytest.raises(HTTPError, match="503") as refusal:
            urlopen(url)
        refusal.value.close()
    with cluster.inject("SchemaRegistry", delay=0.3):
        start = time.monotonic()
        urlopen(url).close()
        assert time.monotonic() - start >= 0.29
    with cluster.inject("SchemaRegistry", disconnect=True), pytest.raises(ConnectionError):
        urlopen(url)
    for arguments in ({"error": 200}, {"error": "NOT_COORDINATOR"}, {"delay": 1, "topic": "t"}):
        with pytest.raises(InvalidFaultError):
            cluster.inject("SchemaRegistry", **arguments)


@pytest.mark.parametrize("kind", ["range", "consumer-uniform"])
def test_waiting_for_a_group(cluster, topic, kind):
    with pytest.raises(ClusterTimeoutError, match="it does not exist"):
        cluster.wait_for_assignment(topic, timeout=0)
    with Member(cluster, topic, GROUPS[kind] | {"auto.offset.reset": "latest"}, commits=True) as member:
        with cluster.inject("ListOffsets", topic=topic, delay=0.5):
            cluster.wait_for_assignment(topic)
        with pytest.raises(ClusterTimeoutError, match="it has 1 of 2 members"):
            cluster.wait_for_assignment(topic, 2, timeout=0)
        producer = Producer(cluster.client_config | {"transactional.id": topic})
        cluster.produce(topic, "a")
        producer.init_transactions(30)
        for value, end in ((b"b", producer.commit_transaction), (b"c", producer.abort_transaction)):
            producer.begin_transaction()
            producer.produce(topic, value, partition=0)
            producer.flush(30)
            with pytest.raises(ClusterTimeoutError):
                cluster.wait_for_commit(topic, topic, timeout=0)
            end(30)
            cluster.wait_for_commit(topic, topic)
        assert (member.values, cluster.committed(topic, topic)) == ([b"a", b"b"], {0: 2})
    cluster.produce(topic, "d", partition=1)
    with pytest.raises(ClusterTimeoutError, match=f"{topic}-1 has nothing committed and ends at 1; it has no members"):
        cluster.wait_for_commit(topic, topic, timeout=0)
    with pytest.raises(ClusterError, match="topic missing"):
        cluster.committed(topic, "missing")


@pytest.mark.parametrize("seed", [None, *range(5)])
def test_waiting_for_a_share_group_also_under_chaos(cluster, topic, seed):
    settings = {"group.id": topic, "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 50, "log_level": 0}
    values, stop = set(), threading.Event()

    def work():
        with contextlib.closing(ShareConsumer(cluster.client_config | settings)) as consumer:
            consumer.subscribe([topic])
            while not stop.is_set():
                for each in consumer.poll(0.1):
                    values.add(each.value())
                    consumer.acknowledge(each)
                consumer.commit_sync()

    if seed is not None:
        cluster._ask("begin_chaos", seed=str(seed), test="")
    (thread := threading.Thread(target=work)).start()
    try:
        cluster.wait_for_assignment(topic)
        cluster.produce(topic, "a", "b")
        cluster.wait_for_commit(topic, topic, timeout=20)
    finally:
        stop.set()
        thread.join()
        if seed is not None:
            cluster._ask("end_chaos")
    assert (values, cluster.committed(topic, topic)[0]) == ({b"a", b"b"}, 2)


@pytest.mark.parametrize("replicas", [1, 2])
def test_compacting_now(cluster, topic, replicas):
    with pytest.raises(ClusterError, match="is not compacted"):
        cluster.compact(topic)
    with pytest.raises(ClusterError, match="missing"):
        cluster.compact("missing")
    cluster.create_topic(name := fresh_name(), 2, replicas, {"cleanup.policy": "compact", "delete.retention.ms": 0})
    for key in range(20):
        cluster.produce(name, "old", "x" * 1000, key=str(key), partition=0)
    cluster.compact(name)
    assert len(cluster.consume(name)) == 20
    cluster.produce(name, "new", key="0", partition=0)  # far below the dirty ratio
    cluster.produce(name, None, key="1", partition=0)
    cluster.compact(name)
    found = [(each.key, each.value) for each in cluster.consume(name)]
    assert (len(found), found[-2:]) == (20, [(b"0", b"new"), (b"1", None)])
    cluster.produce(name, "a partition keeps its last batch", key="0", partition=0)
    cluster.compact(name)
    assert b"1" not in [each.key for each in cluster.consume(name)]
    with pytest.raises(ClusterError, match="has no retention"):
        cluster.apply_retention(name)


def test_applying_retention_now(cluster):
    cluster.create_topic(name := fresh_name(), 3, config={"retention.ms": 3_600_000})
    old = datetime.now(UTC) - timedelta(hours=2)
    assert cluster.produce(name, "old", timestamp=old)[0].timestamp == round(old.timestamp() * 1000)
    cluster.produce(name, "new")
    cluster.produce(name, "oldest", partition=1, timestamp=5)
    cluster.apply_retention(name)
    assert [(each.value, each.offset) for each in cluster.consume(name)] == [(b"new", 1)]
    for wrong, error in ((-1, ValueError), (1.5, TypeError), (True, TypeError)):
        with pytest.raises(error, match="timestamp must be"):
            cluster.produce(name, "a", timestamp=wrong)


def test_chaos_sees_the_first_delivery_after_a_wait_for_the_assignment(cluster):
    cluster.create_topic(topic := fresh_name())
    with Member(cluster, topic, GROUPS["range"] | {"fetch.wait.max.ms": 5_000}) as member:
        cluster._ask("begin_chaos", seed="1", test="")
        try:
            cluster.wait_for_assignment(topic)
            cluster.produce(topic, "a")
            eventually(lambda: member.values)
        finally:
            outcome = cluster._ask("end_chaos")
    assert outcome["chances"]["rebalances"]
