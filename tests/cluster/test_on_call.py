"""What somebody on call asks of a secured cluster with three brokers: who did it, who is writing, and since when."""

import http.client
import json
import re
import shlex
from functools import partial
from itertools import chain

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.client.times import parse_duration
from odradek.dev.ports import free_ports
from odradek.network.client.group_offsets import commit_offsets
from odradek.network.protocol.messages.list_groups import ListGroupsRequest
from tests.cluster.test_deleted_credentials import Browser
from tests.console.steps import stopped
from tests.contract.test_acls import creation
from tests.operations.pages import blocks_in, page_text
from tests.support import wire
from tests.support.cluster import HOST, Cluster
from tests.support.commands import run
from tests.support.dashboard_load import named, scrape
from tests.support.polling import eventually
from tests.support.sasl import USERS, logged_in, sasl_address, sasl_settings

HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    """alice may do everything, and so may the brokers, on their own listener. The others get ACLs."""
    settings = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS;User:alice",
        "odradek.log.format": "json",
        "odradek.console.write": "true",
    }
    made, ports = (
        Cluster(["odradek"] * 3, tmp_path_factory.mktemp("on-call"), f"{zookeeper}/on-call", settings),
        free_ports(6),
    )
    for broker in made.brokers:
        own = {"odradek.http.port": str(ports.pop()), "odradek.log.dir": str(broker.directory / "logs")}
        broker.settings |= sasl_settings(broker.port, ports.pop(), **own)
        broker.settings["log.dirs"] += f",{broker.directory / 'second'}"
    try:
        made.start()
        yield made
    finally:
        made.kill()


def login(cluster, user):
    return {
        "bootstrap.servers": sasl_address(cluster.brokers[0]),
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": user,
        "sasl.password": USERS[user],
    }


def odradek(cluster, *arguments, user="alice", code=0, stdin=b""):
    (_, address), *settings = login(cluster, user).items()
    done = run(*arguments, "-b", address, *(f"-X{key}={value}" for key, value in settings), stdin=stdin)
    assert done.code == code, done
    return done


def grant(cluster, user, operation, name, kind=ResourceType.TOPIC):
    cluster.create_acls(creation(name, f"User:{user}", kind=kind, operation=Operation[operation.upper()]))


def audit(cluster, count=1, **wanted):
    """The lines of all brokers that have these fields, once there are so many."""

    def found():
        texts = [(broker.directory / "logs/audit.log").read_text() for broker in cluster.brokers]
        lines = [json.loads(line) for text in texts for line in text.splitlines(keepends=True) if line.endswith("\n")]
        return sorted((each for each in lines if wanted.items() <= each.items()), key=lambda each: each["time"])

    eventually(lambda: len(found()) >= count, found)
    return found()


def write(cluster, topic, partition, values, **options):
    with cluster.client() as client:
        leader = cluster.brokers[client.topic(topic).partitions[partition].leader]
    assert wire.produce(leader, topic, wire.batch(values, **options), partition=partition).error_code == 0


def commit(cluster, group, topic, offsets):
    consumer = Consumer({**login(cluster, "alice"), "group.id": group})
    consumer.commit(offsets=[TopicPartition(topic, *each) for each in enumerate(offsets)], asynchronous=False)
    consumer.close()


def series_of(cluster, group, name):
    """The group's values by topic, or by None."""
    found = chain.from_iterable(named(scrape(broker.settings["odradek.http.port"]), name) for broker in cluster.brokers)
    return {labels.get("topic"): value for labels, value in found if labels["consumergroup"] == group}


def test_who_has_deleted_the_topic(cluster):
    cluster.create_topic("payroll", replication_factor=3)
    grant(cluster, "bob", "delete", "payroll")
    grant(cluster, "jürgen", "describe", "payroll")
    odradek(cluster, "topics", "delete", "payroll", user="jürgen", code=1)
    odradek(cluster, "topics", "delete", "payroll", "-Xclient.id=clean up\u2028job", user="bob")
    refused, done = audit(cluster, 2, action="delete", resource="topic", name="payroll")
    assert (refused["principal"], refused["error"]) == ("User:jürgen", "TOPIC_AUTHORIZATION_FAILED")
    assert [done[each] for each in ("principal", "address", "client_id", "error", "logger")] == [
        "User:bob", HOST, "clean up\u2028job", "NONE", "odradek.audit.logger"
    ]  # fmt: skip
    assert not any("action=" in (broker.directory / "logs/server.log").read_text() for broker in cluster.brokers)


def test_the_console_names_its_user_and_the_browser(cluster):
    topic = cluster.create_topic()
    write(cluster, topic, 0, [b"a", b"b"])
    commit(cluster, "by-console", topic, [1])
    for broker, (name, body) in zip(
        cluster.brokers,
        (
            ("alter-config", {"topic": topic, "key": "retention.ms", "value": "99999999"}),
            ("reset-offsets", {"group": "by-console", "target": "to_latest", "execute": 1}),
            ("delete-topic", {"name": topic, "confirm": topic}),
        ),
        strict=True,
    ):
        browser = Browser(broker, "alice")
        with browser.open("session") as response:
            browser.headers |= {"x-odradek-token": json.load(response)["token"], "x-forwarded-for": "192.0.2.9"}
        with browser.open(name, body) as response:
            assert response.status == http.client.OK, response.read()
    lines = audit(cluster, 3, client_id="odradek-console")
    assert [(each["action"], each["principal"], each["forwarded_for"]) for each in lines] == [
        (action, "User:alice", f"192.0.2.9, {HOST}") for action in ("alter-configs", "reset-offset", "delete")
    ]


def test_moves_and_elections_have_lines_and_their_repetitions_none(cluster, tmp_path):
    topic, plan = cluster.create_topic(assignment=[[0, 1]]), tmp_path / "plan.json"
    directory = str(next(each for each in cluster.brokers[0].log_dirs if not (each / f"{topic}-0").exists()))
    moved = {"topic": topic, "partition": 0, "replicas": [1, 0], "log_dirs": ["any", directory]}
    plan.write_text(json.dumps({"version": 1, "partitions": [moved]}))
    for _ in range(2):
        odradek(cluster, "reassign", "execute", str(plan), "--wait")
        odradek(cluster, "elect-leaders", "--topic", topic)
    odradek(cluster, "configs", "set", "--topic", topic, "retention.ms=99999999")
    lines = {each["action"]: each for each in audit(cluster, 4, name=topic, principal="User:alice")}
    assert len(audit(cluster, name=topic, principal="User:alice")) == 4
    assert (lines["reassign"]["previous"], lines["reassign"]["replicas"]) == ([0, 1], [1, 0])
    assert (lines["move"]["directory"], lines["elect"]["leader"]) == (directory, 1)


def test_who_is_filling_the_disk(cluster):
    topic = cluster.create_topic(partitions=3, replication_factor=3)
    grant(cluster, "bob", "write", topic)
    # A broker's client id does not hide it, and neither does its end.
    producer = Producer({**login(cluster, "bob"), "client.id": "broker-1-fetcher-0"})
    for number in range(30):
        producer.produce(topic, bytes(200_000), partition=number % 3)
    assert producer.flush(60) == 0
    del producer
    with cluster.client() as client:
        leaders = {number: cluster.brokers[each.leader] for number, each in client.topic(topic).partitions.items()}
    for number, leader in leaders.items():
        with wire.connected(leader, "reader") as connection:
            connection.call(wire.fetch_request(topic, 0, partition=number), wire.FETCH_VERSION)

    def writer():
        first = odradek(cluster, "clients", "list", "--sort", "in", "--json").json[0]
        return not first["open"] and first

    first = eventually(writer)
    assert (first["principal"], first["address"], first["client_id"]) == ("User:bob", HOST, "broker-1-fetcher-0")
    assert (first["brokers"], first["software"]) == ([0, 1, 2], "confluent-kafka-python")
    assert first["closed"] >= 3
    assert 6_000_000 < first["bytes_in"] < 6_100_000
    reader = odradek(cluster, "clients", "list", "--sort", "out", "--top", "1", "--json").json
    assert [(each["client_id"], 6_000_000 < each["bytes_out"] < 6_100_000) for each in reader] == [("reader", True)]
    users = odradek(cluster, "clients", "list", "--by-user", "--sort", "in").out.splitlines()
    assert re.fullmatch(r"User:bob +0,1,2 +0 +\d+ +6\.0 MB .*", users[1])


def test_brokers_are_listed_only_on_request_and_leave_no_audit_line(cluster):
    topic = cluster.create_topic(partitions=3, replication_factor=3)
    producer = Producer({**login(cluster, "alice"), "transactional.id": "ordinary"})
    producer.init_transactions(60)
    producer.begin_transaction()
    for partition in range(3):
        producer.produce(topic, b"x", partition=partition)
    producer.flush(60)
    producer.abort_transaction(60)
    commit(cluster, "measured", topic, [0, 0, 0])
    for broker in cluster.brokers:
        scrape(broker.settings["odradek.http.port"])

    def anonymous(*flags):
        found = odradek(cluster, "clients", "list", "--json", *flags).json
        return {each["client_id"] for each in found if each["principal"] == "User:ANONYMOUS"}

    eventually(lambda: any("marker" in each for each in anonymous("--with-brokers")))
    assert anonymous() <= {"test", "contract", "reader"}
    assert not audit(cluster, 0, action="abort-transaction")


def test_an_operators_abort_has_a_line(cluster):
    topic = cluster.create_topic()
    producer = Producer({**login(cluster, "alice"), "transactional.id": "hanging"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, b"x")
    producer.flush(60)
    odradek(cluster, "transactions", "abort", "--topic", topic, "-p", "0", "--start-offset", "0")
    assert [each["principal"] for each in audit(cluster, action="abort-transaction", name=topic)] == ["User:alice"]


def test_the_list_needs_describe_on_the_cluster(cluster):
    assert "Describe on the cluster" in odradek(cluster, "clients", "list", user="o'b,r", code=1).err
    grant(cluster, "jürgen", "describe", CLUSTER_NAME, ResourceType.CLUSTER)
    with logged_in(cluster.brokers[1], "PLAIN", {"username": "bob", "password": USERS["bob"]}, "a\x1b[2Jb") as other:
        other.call(ListGroupsRequest(), 4)
        assert "a\\x1b[2Jb" in odradek(cluster, "clients", "list", user="jürgen").out


def test_since_when_a_group_is_stuck(cluster):
    topic, now = cluster.create_topic(partitions=3, replication_factor=3), wire.now_ms()
    for partition in range(3):
        write(cluster, topic, partition, [b"x"] * 3, timestamps=[now - hours * HOUR_MS for hours in (5, 3, 1)])
    commit(cluster, "stuck", topic, [1, 3, 0])
    odradek(cluster, "delete-records", f"{topic}:2:2")

    def described(user):
        rows = odradek(cluster, "groups", "describe", "stuck", "--json", user=user).json
        return [(it["lag"], it["age_ms"] and it["age_ms"] // HOUR_MS, it["age_note"], it["deleted"]) for it in rows]

    assert described("alice") == [(2, 3, None, None), (0, None, None, None), (1, 1, None, 2)]
    age = odradek(cluster, "groups", "describe", "stuck").out.splitlines()[1].split()[-2]
    assert parse_duration(age) // HOUR_MS == 3
    grant(cluster, "bob", "describe", "stuck", ResourceType.GROUP)
    grant(cluster, "bob", "describe", topic)
    assert described("bob") == [(2, None, "unknown", None), (0, None, None, None), (1, None, "unknown", 2)]


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_the_series_of_the_alerts_follow_a_real_group(cluster, protocol):
    read, left, group = cluster.create_topic(), cluster.create_topic(), f"alerts-{protocol}"
    for topic in (read, left):
        commit(cluster, group, topic, [0])

    series = partial(series_of, cluster, group)
    consumer = Consumer({**login(cluster, "alice"), "group.id": group, "group.protocol": protocol})
    consumer.subscribe([read])
    eventually(lambda: not consumer.poll(0.1) and series("odradek_consumergroup_assigned") == {read: 1, left: 0})
    before = series("odradek_consumergroup_generation")[None]
    consumer.close()
    eventually(lambda: series("odradek_consumergroup_assigned") == {read: 0, left: 0})
    eventually(lambda: series("odradek_consumergroup_generation")[None] > before)


def test_a_rolling_deployment_of_twenty_consumers_stays_below_the_alerts_threshold(cluster):
    """The cooperative assignor takes the most generations, since it moves a partition in two."""
    topic, consumers = cluster.create_topic(partitions=20), []
    settings = {"group.id": "deployed", "partition.assignment.strategy": "cooperative-sticky"}

    def start():
        consumers.append(Consumer({**login(cluster, "alice"), **settings, "heartbeat.interval.ms": 200}))
        consumers[-1].subscribe([topic])

    def is_settled():
        assert not any([each.poll(0) for each in consumers])  # noqa: C419  (every one must poll)
        counts = [len(each.assignment()) for each in consumers]
        return min(counts) > 0 and sum(counts) == 20

    def generation():
        return eventually(lambda: series_of(cluster, "deployed", "odradek_consumergroup_generation"))[None]

    try:
        for _ in range(20):
            start()
        eventually(is_settled)
        before = generation()
        for _ in range(20):
            consumers.pop(0).close()
            eventually(is_settled)
            start()
            eventually(is_settled)
        eventually(lambda: generation() >= before + 40)
        assert generation() - before <= 4 * 20
    finally:
        for each in consumers:
            each.close()


def test_stuck_consumer(cluster):
    """The commands of the runbook, around an application that fails on the record at offset 42."""
    cluster.create_topic("orders", partitions=2, replication_factor=3)
    values = [b"\xff\x00 bad" if number == 42 else b"%d" % number for number in range(50)]
    write(cluster, "orders", 1, values, keys=[b"key"] * 50)
    commit(cluster, "billing", "orders", [0, 40])

    def application(*more):
        done = odradek(cluster, "consume", "orders", "--group", "billing", "-e", "-f", "%p %k %s{hex}\\n", *more)
        assert all(line.startswith("1 key ") for line in done.out.splitlines())
        return [bytes.fromhex(line.split()[2]) for line in done.out.splitlines()]

    def follow(*sections):
        lines = [line for block in blocks_in(page_text("stuck-consumer.md", *sections)) for line in block.lines]
        return [odradek(cluster, *shlex.split(line.replace("%s", "%s{hex}"))[1:]).out for line in lines]

    described, records = follow("Find")
    assert re.search(r"orders +1 +40 +50 +10 .* \d+s ", described)
    assert re.fullmatch(f"42 .* key {values[42].hex()}", records.splitlines()[2])
    follow("Save", "Skip")
    assert application() == values[43:]
    assert [(it["previous"], it["offset"]) for it in audit(cluster, action="reset-offset", name="billing")] == [
        (40, 43)
    ]
    follow("Replay", "Replay")
    assert application() == values[40:43]


def test_a_silent_broker_is_named_and_the_others_are_listed(cluster):
    cluster.brokers[2].pause()
    try:
        done = odradek(cluster, "clients", "list", "--request-timeout-ms", "2s", code=1)
    finally:
        cluster.brokers[2].resume()
    assert "User:alice" in done.out
    assert "lacks the clients of broker 2" in done.err


def test_an_offline_broker_is_named_even_to_a_user_who_sees_no_topic(cluster):
    cluster.create_topic(replication_factor=3)
    grant(cluster, "o'b,r", "describe", CLUSTER_NAME, ResourceType.CLUSTER)
    with stopped(cluster, 2):
        with cluster.client() as client:
            eventually(lambda: 2 not in client.metadata([]).brokers, timeout_s=20)
        done = odradek(cluster, "clients", "list", user="o'b,r", code=1)
    assert "User:alice" in done.out
    assert "lacks the clients of broker 2: it is offline" in done.err


def test_the_age_in_a_partition_without_a_leader_is_unknown(make_cluster):
    cluster = make_cluster(["odradek"] * 2, settings={"offsets.topic.replication.factor": "2"})
    first, second = cluster.brokers
    topic = cluster.create_topic(partitions=2, replication_factor=1)
    for number in range(2):
        with cluster.client() as client:
            commit_offsets(client, topic, {(topic, number): (0, "")})
    second.stop()
    told = run("groups", "describe", topic, "-b", f"{first.host}:{first.port}")
    assert (told.out.count("unknown"), "AGE unknown" in told.err) == (1, True), told
