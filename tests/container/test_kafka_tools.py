"""The image's tools beside Kafka's own: the same lines give the same exit codes, effects and records.

Each line runs twice on one cluster. `@` stands for a prefix that keeps the two sides' topics and groups apart.
"""

import shlex
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, Producer
from confluent_kafka.admin import AdminClient, ConfigResource

from odradek import Cluster
from odradek.dev.ports import free_ports
from tests.reference import kafka
from tests.support.container import Container
from tests.support.paths import ROOT
from tests.support.polling import eventually

CLASSES = {
    "topics": "org.apache.kafka.tools.TopicCommand",
    "console-producer": "kafka.tools.ConsoleProducer",
    "console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
}
SIDES = ("ours-", "java-")
SERIALIZATION = "org.apache.kafka.common.serialization"


class Tools:
    def __init__(self, cluster, folder):
        self.cluster, self.folder = cluster, folder
        self.admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
        for name in CLASSES:
            (folder / f"kafka-{name}.sh").symlink_to(ROOT / "docker" / "healthcheck.py")

    def start(self, side, line, servers=None):
        name, *words = shlex.split(line.replace("@", side))
        program = [sys.executable, f"kafka-{name}.sh"]
        if side != SIDES[0]:
            program = kafka.java_command(kafka.require(), CLASSES[name], tool=True)
        command = [*program, "--bootstrap-server", servers or self.cluster.bootstrap_servers, *words]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        return subprocess.Popen(command, cwd=self.folder, encoding="utf-8", **pipes)

    def run(self, side, line, code=0, stdin=""):
        with self.start(side, line) as process:
            try:
                out, errors = process.communicate(stdin, 120)
            finally:
                process.kill()
        assert process.returncode == code, f"{side} {line}\n{out}\n{errors[:2000]}"
        return out.replace(side, "@")

    def both(self, line, code=0, stdin=""):
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda side: self.run(side, line, code, stdin), SIDES))

    def printed(self, line):
        ours, theirs = self.both(line)
        assert ours == theirs
        return ours

    def expect(self, read, expected):
        eventually(lambda: all(read(side) == expected for side in SIDES), lambda: str(list(map(read, SIDES))))

    def offsets(self, group):
        [answer] = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]).values()
        return [each.offset for each in answer.result(30).topic_partitions]


@pytest.fixture(scope="module")
def tools(tmp_path_factory):
    with Cluster(1) as cluster:
        cluster.create_topic("stamped", 1, config={"message.timestamp.type": "LogAppendTime"})
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        producer.produce("stamped", (-7).to_bytes(8, signed=True), "word")
        cluster.create_topic("fixed", 1)
        producer.produce("fixed", "100% café", "a", headers=[("h", b"1"), ("i", None)])
        producer.produce("fixed", None, "b")
        producer.produce("fixed", "three")
        assert producer.flush(30) == 0
        yield Tools(cluster, tmp_path_factory.mktemp("tools"))


def test_topics(tools):
    def partitions(side):
        topics = tools.admin.list_topics(timeout=30).topics
        return [len(topics[name].partitions) for name in sorted(topics) if name.startswith(f"{side}t")]

    def policy(side):
        [answer] = tools.admin.describe_configs([ConfigResource("topic", f"{side}t1")]).values()
        return answer.result(30)["cleanup.policy"].value

    create = "topics --create --topic @t1 --partitions 2 --replication-factor 1 --config cleanup.policy=compact,delete"
    assert tools.printed(create) == "Created topic @t1.\n"
    tools.both(create, 1)
    assert tools.printed(f"{create} --if-not-exists") == ""
    tools.both("topics -create --topic=@t2 --replica-assignment 0,0,0")
    tools.expect(partitions, [2, 3])
    tools.expect(policy, "compact,delete")
    assert tools.printed("topics --list --topic @t.*") == "@t1\n@t2\n"
    tools.both("topics --alter --topic @t1,@t2 --partitions 4")
    tools.expect(partitions, [4, 4])
    assert [each.count("\tPartition: ") for each in tools.both("topics --describe --topic @t1")] == [4, 4]
    assert tools.printed("topics --describe --under-replicated-partitions") == ""
    tools.both("topics --delete --topic @t[12]")
    tools.expect(partitions, [])


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("topics --create", 1),
        ("topics --list --describe", 1),
        ("topics --create --topic @x --replication-factor 3", 1),
        ("topics --create --topic @x --partitions many", 1),
        ("topics --alter --topic fixed --config retention.ms=1", 1),
        ("topics --describe --topic missing", 1),
        ("topics --delete --topic missing", 1),
        ("topics --delete --topic missing --if-exists", 0),
        ("topics --alter --topic missing --partitions 2 --if-exists", 0),
        ("topics --list --zookeeper zookeeper:2181", 1),
        ("console-producer", 1),
        ("console-consumer --topic fixed --offset 1", 1),
        ("console-consumer --topic fixed --partition 0 --group g", 1),
        ("console-consumer --topic fixed --include fixed", 1),
        ("consumer-groups --describe", 1),
        ("consumer-groups --reset-offsets --group g --to-earliest", 1),
    ],
)
def test_exit_codes(tools, line, code):
    tools.both(line, code)


@pytest.mark.parametrize("action", ["--describe", "--delete"])
def test_a_refusal_of_the_groups_tool_exits_with_1_unlike_in_kafka(tools, action):
    for side, code in zip(SIDES, (1, 0), strict=True):
        tools.run(side, f"consumer-groups {action} --group missing", code)


KEYS = "--property parse.key=true"


@pytest.mark.parametrize(
    ("topic", "flags", "text", "code", "records"),
    [
        ("p1", "--sync --property key.separator=:", "a:b\r\n\nc", 0, [(None, b"a:b"), (None, b""), (None, b"c")]),
        ("p2", f"{KEYS} --compression-codec --request-required-acks -1", "k\tv\tw\n", 0, [(b"k", b"v\tw")]),
        ("p3", f"{KEYS} --property key.separator== --property null.marker=-", "k=-\n", 0, [(b"k", None)]),
        ("p4", f"{KEYS} --producer-property acks=all --batch-size 9", "k\tv\nnone\nl\tw\n", 1, [(b"k", b"v")]),
    ],
)
def test_produced_records(tools, topic, flags, text, code, records):
    tools.both(f"console-producer --topic @{topic} {flags}", code, text)
    tools.expect(lambda side: [(each.key, each.value) for each in tools.cluster.consume(side + topic)], records)


ALL = " ".join(f"--property print.{each}=true" for each in ("key", "headers", "offset", "partition", "timestamp"))
THREE = "--from-beginning --max-messages 3"


@pytest.mark.parametrize(
    ("flags", "ending"),
    [
        (f"--topic fixed {THREE}", "100% café\nnull\nthree\n"),
        (f"--include fix.* {THREE} {ALL} --isolation-level read_committed", "Offset:2\tNO_HEADERS\tnull\tthree\n"),
        (f"--topic fixed {THREE} {ALL} --property key.separator=% --property null.literal=-", "%-%three\n"),
        (f"--topic fixed {THREE} --property print.key=true --property print.value=false", "a\nb\nnull\n"),
        (f"--topic fixed {THREE} --group @new --consumer-property group.protocol=consumer", "three\n"),
        ("--topic fixed --partition 0 --offset 2 --max-messages -1 --timeout-ms 10000", "three\n"),
        (f"--topic fixed {THREE} --timeout-ms -1", "three\n"),
        ("--topic fixed --from-beginning --max-messages 0", ""),
        ("--topic fixed --partition 0 --offset earliest --max-messages 1", "café\n"),
        ("--topic fixed --partition 0 --offset 2 --max-messages 9 --timeout-ms 10000", "three\n"),
        (
            f"--topic stamped --from-beginning --max-messages 1 {ALL} "
            f"--property value.deserializer={SERIALIZATION}.LongDeserializer",
            "word\t-7\n",
        ),
    ],
)
def test_consumed_records(tools, flags, ending):
    assert tools.printed(f"console-consumer {flags}").endswith(ending)


def test_groups(tools):
    def leaves(line, offsets):
        tools.both(line)
        tools.expect(lambda side: tools.offsets(f"{side}g"), offsets)

    for side in SIDES:
        (tools.folder / f"{side}client").write_text(f"group.id={side}g\nauto.offset.reset=earliest\n")
    leaves("console-consumer --topic fixed --consumer.config @client --max-messages 2", [2])
    assert tools.printed("console-consumer --topic fixed --group @g --from-beginning --max-messages 1") == "three\n"
    ours, theirs = tools.both("consumer-groups --describe --group @g")
    assert ours.split() == theirs.split()
    assert all("@g" in each.split() for each in tools.both("consumer-groups --list --state Empty"))
    reset = "consumer-groups --reset-offsets --group @g"
    leaves(f"{reset} --topic fixed --to-earliest", [3])
    leaves(f"{reset} --all-topics --shift-by -2 --execute", [1])
    leaves("consumer-groups --delete-offsets --group @g --topic fixed", [])
    leaves(f"{reset} --topic fixed:0 --to-latest --execute", [3])
    leaves("consumer-groups --delete --group @g", [])
    leaves(f"{reset} --topic fixed --to-offset 1 --execute", [1])
    tools.run(SIDES[0], "consumer-groups --delete --all-groups")
    tools.expect(lambda side: tools.offsets(f"{side}g"), [])


@pytest.mark.parametrize("side", SIDES)
def test_a_consumer_starts_before_its_topic_exists_and_ends_with_a_signal(tools, side):
    with tools.start(side, "console-consumer --topic @early --from-beginning") as process:
        try:
            eventually(lambda: f"{side}early" in tools.admin.list_topics(timeout=30).topics, timeout_s=60)
            tools.cluster.produce(f"{side}early", "first")
            assert process.stdout.readline() == "first\n"
        finally:
            process.terminate()
        assert "Processed a total of 1 messages" in process.communicate(timeout=60)[1]
    assert process.returncode == 128 + signal.SIGTERM


def test_only_the_named_topics_are_deleted(tools):
    for name in ("a.b", "a-b"):
        tools.cluster.create_topic(name, 1)
    assert tools.run(SIDES[0], "topics --delete --topic a.b") == "Deleted topic a.b.\n"
    assert tools.offsets("nobody") == []  # creates the internal topic
    for pattern in ("__.*", "''"):
        tools.run(SIDES[0], f"topics --delete --topic {pattern}", 1)


def test_services_start_before_a_broker_that_creates_no_topics(tools, tmp_path):
    address, container = f"127.0.0.1:{free_ports(1)[0]}", Container(tmp_path)
    lines = ("topics --create --topic init", "console-consumer --topic late --group g --max-messages 1")
    started = init, consumer = [tools.start(SIDES[0], line, f"PLAINTEXT://{address}") for line in lines]
    try:
        container.start(KAFKA_LISTENERS=f"PLAINTEXT://{address}", KAFKA_AUTO_CREATE_TOPICS_ENABLE="false")
        assert init.communicate(timeout=60) == ("Created topic init.\n", "")
        assert "no topic matches late yet" in consumer.stderr.readline()
        for line in ("topics --create --topic late", "console-producer --topic late"):
            tools.start(SIDES[0], line, address).communicate("first\n", 60)
        assert consumer.communicate(timeout=60)[0] == "first\n"
    finally:
        for each in (*started, container):
            each.kill()
