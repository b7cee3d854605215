"""One bad copy costs readers nothing, and is repaired without an operator.

The topics have three replicas and `min.insync.replicas=2`. Broker 1 leads them, and is damaged.
"""

import contextlib
from functools import partial

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from odradek.broker.security.authorization import Operation, ResourceType
from odradek.log.records.record import iter_records
from odradek.network.protocol.errors import ErrorCode
from tests.contract.test_acls import creation
from tests.reference import kafka
from tests.support import wire
from tests.support.batches import iter_batches
from tests.support.cluster import Cluster
from tests.support.commands import run
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.replication import QUIET, leader_of, log_content, wait_in_sync

TOPIC, OFFSETS = "orders", "__consumer_offsets"
SETTINGS = {
    "zookeeper.session.timeout.ms": "6000",
    "auto.leader.rebalance.enable": "false",
    "log.cleaner.backoff.ms": "200",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.num.partitions": "1",
}
COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "100"}


class Orders(Cluster):
    """`expected` has the latest committed value of each key."""

    def begin(self, configs=None):
        self.start()
        self.create_topic(TOPIC, [[1, 2, 0]], min_isr=2, configs={"segment.bytes": "3000", **(configs or {})})
        self.producer = Producer({"bootstrap.servers": self.bootstrap, "transactional.id": "orders", **QUIET})
        self.producer.init_transactions(TIMEOUT_S)
        self.expected, self.count = {}, 0

    def write(self, transactions):
        """Of four records each; every fourth is aborted."""
        for number in range(transactions):
            self.send({b"key %d" % (self.count + at): b"%03d" % (self.count + at) * 20 for at in range(4)})
            self.end(commit=number % 4 != 1)
            self.count += 4

    def send(self, pairs):
        self.producer.begin_transaction()
        for key, value in pairs.items():
            self.producer.produce(TOPIC, value, key)
        assert self.producer.flush(TIMEOUT_S) == 0
        self.pending = pairs

    def end(self, commit=True):
        (self.producer.commit_transaction if commit else self.producer.abort_transaction)(TIMEOUT_S)
        if commit:
            self.expected = {key: value for key, value in (self.expected | self.pending).items() if value is not None}

    def consumer(self):
        settings = {"bootstrap.servers": self.bootstrap, "group.id": "readers", "enable.auto.commit": False}
        # After a wrong checksum, librdkafka misreads the next batch's offset, and a reset would skip to the log's end.
        settings["auto.offset.reset"] = "error"
        return contextlib.closing(Consumer({**settings, "check.crcs": True, "fetch.wait.max.ms": 50, **QUIET}))

    def read(self):
        """Committed records, up to a new last one. After an error the consumer asks for the same offset again."""
        last = b"last %d" % self.count
        self.count += 1
        self.send({last: b""})
        self.end()
        found, position = {}, TopicPartition(TOPIC, 0, 0)
        with self.consumer() as consumer:
            consumer.assign([position])

            def has_all():
                while (message := consumer.poll(0.1)) is not None:
                    if message.error():
                        consumer.assign([position])
                        return False
                    found[message.key()], position.offset = message.value(), message.offset() + 1
                return last in found

            eventually(has_all, lambda: f"the records after offset {position.offset}")
        return {key: value for key, value in found.items() if value is not None}

    @contextlib.contextmanager
    def stopped(self, number=1):
        """It is the preferred leader, and is elected when it is back."""
        assert self.brokers[number].stop() in (0, 143)
        yield
        self.brokers[number].start()
        self.wait_ready()
        wait_in_sync(self, TOPIC)
        self.command("elect-leaders", "--all")

    def command(self, *arguments):
        return run(*arguments, "--bootstrap-server", self.running[0].address)

    def files(self, pattern, number=1, topic=TOPIC):
        return sorted(self.brokers[number].replica(topic, 0).glob(pattern))

    def check(self, number=1):
        """Readers get the right values at once, and from the damaged replica when it leads again."""
        assert self.read() == self.expected
        eventually(lambda: run("log", "verify", str(self.brokers[number].replica(TOPIC, 0))).code == 0, "the repair")
        wait_in_sync(self, TOPIC)
        self.elect(TOPIC, 0)
        assert self.read() == self.expected
        eventually(lambda: "damage" not in self.command("cluster", "health").out.replace("no damage", ""))


def flip(path, position, bit=1):
    with path.open("r+b") as file:
        file.seek(position, 2 if position < 0 else 0)
        byte = file.read(1)[0]
        file.seek(-1, 1)
        file.write(bytes([byte ^ bit]))


def batches_of(path):
    """The position and the batch, of those with records."""
    found, position = [], 0
    for batch in iter_batches(path.read_bytes()):
        found += [] if batch.is_control else [(position, batch)]
        position += batch.size_in_bytes
    return found


def flip_a_record(orders, number=1, segment=1):
    path = orders.files("*.log", number)[segment]
    position, batch = batches_of(path)[2]
    flip(path, position + batch.size_in_bytes - 5)
    return path


def flip_a_length(orders):
    path = orders.files("*.log")[1]
    flip(path, batches_of(path)[2][0] + 9, 0x10)


def lose_a_segment(orders):
    for path in orders.files(f"{orders.files('*.log')[2].stem}.*"):
        path.unlink()


HARMS = {
    "a record flips": flip_a_record,
    "a length flips": flip_a_length,
    "a middle segment is missing": lose_a_segment,
    "a record flips and the index is missing": lambda orders: flip_a_record(orders).with_suffix(".index").unlink(),
    "a transaction index flips": lambda orders: flip(orders.files("*.txnindex")[1], 9, 0x40),
    "a transaction index is missing": lambda orders: orders.files("*.txnindex")[1].unlink(),
    "the leader epochs are zeros": lambda orders: orders.files("leader-epoch-checkpoint")[0].write_bytes(bytes(8)),
}


@pytest.fixture
def new_orders(tmp_path, chroot):
    with contextlib.ExitStack() as stack:

        def begin(configs=None, kinds=("odradek",) * 3, settings=None):
            cluster = Orders(list(kinds), tmp_path, chroot, SETTINGS | (settings or {}))
            stack.callback(cluster.kill)
            cluster.begin(configs)
            return cluster

        yield begin


def test_a_record_flips_while_the_leader_runs(new_orders):
    orders = new_orders()
    orders.write(53)
    assert len(orders.expected) == 160
    flip_a_record(orders)
    assert orders.read() == orders.expected
    eventually(lambda: leader_of(orders, TOPIC) != 1, "the resignation")
    orders.check()
    assert not orders.files("*.salvaged")
    eventually(lambda: len({log_content(each, TOPIC, 0) for each in orders.brokers}) == 1)


@pytest.mark.parametrize("harm", HARMS)
def test_a_stopped_replica_is_damaged(new_orders, harm):
    orders = new_orders()
    orders.write(53)
    with orders.stopped():
        HARMS[harm](orders)
    orders.check()
    eventually(lambda: len({log_content(each, TOPIC, 0) for each in orders.brokers}) == 1)


def test_a_length_flips_before_compaction(new_orders):
    orders = new_orders()
    orders.write(53)
    flip_a_length(orders)
    first = orders.files("*.log")[0]
    size = first.stat().st_size
    orders.alter_configs(2, TOPIC, COMPACTED)
    eventually(lambda: first.stat().st_size < size, "compaction", ignoring=(FileNotFoundError,))
    orders.check()


def test_a_committed_offset_flips(new_orders):
    orders = new_orders()

    def committed():
        with orders.consumer() as consumer:
            # librdkafka reports NOT_COORDINATOR instead of retrying.
            ask = partial(consumer.committed, [TopicPartition(TOPIC, 0)], TIMEOUT_S)
            return eventually(ask, ignoring=(KafkaException,))[0].offset

    with orders.consumer() as consumer:
        eventually(
            lambda: consumer.commit(offsets=[TopicPartition(TOPIC, 0, 100100)], asynchronous=False),
            ignoring=(KafkaException,),
        )
        consumer.commit(offsets=[TopicPartition(OFFSETS, 0, 1)], asynchronous=False)
    number, stored = leader_of(orders, OFFSETS), (100100).to_bytes(8)
    with orders.stopped(number):
        (path,) = orders.files("*.log", number, OFFSETS)
        flip(path, path.read_bytes().index(stored) + 5, 0x10)
    assert committed() == 100100
    eventually(lambda: stored in log_content(orders.brokers[number], OFFSETS, 0), ignoring=(FileNotFoundError,))
    wait_in_sync(orders, OFFSETS)
    orders.elect(OFFSETS, 0)
    assert committed() == 100100


def test_a_replica_is_away_for_longer_than_tombstones_are_retained(new_orders):
    orders = new_orders(COMPACTED)

    def stored_keys(number):
        data = log_content(orders.brokers[number], TOPIC, 0)
        return [bytes(record.key) for batch in iter_batches(data) for record in iter_records(batch)]

    def compact_until(condition):
        def is_done():
            orders.write(8)
            return condition()

        eventually(is_done, ignoring=(FileNotFoundError,))

    orders.send({b"deleted": b"old"})
    orders.end()
    orders.send({b"aborted": b"never"})
    with orders.stopped():
        orders.end(commit=False)
        orders.send({b"deleted": None})
        orders.end()
        compact_until(lambda: b"aborted" not in stored_keys(2))
        marker = b"key %d" % (orders.count + 4)  # aborted, so it goes in a later cleaning
        orders.write(2)
        compact_until(lambda: marker not in stored_keys(2))
        assert stored_keys(2).count(b"deleted") == 1
        health = orders.command("cluster", "health")
        assert "compaction is held back by the absent replicas of broker 1: orders-0" in health.out
    orders.check()
    compact_until(lambda: not any(b"deleted" in stored_keys(number) for number in range(3)))
    assert "held back" not in orders.command("cluster", "health").out


def test_offsets_without_a_good_copy_are_given_up(new_orders):
    orders = new_orders()
    orders.write(20)
    lost = batches_of(orders.files("*.log")[1])[2][1]
    for number in range(3):
        for path in orders.files("*.log", number):
            for position, batch in batches_of(path):
                if batch.base_offset == lost.base_offset:
                    flip(path, position + batch.size_in_bytes - 5)
    assert orders.command("log", "scrub").code == 0
    health = eventually(
        lambda: (done := orders.command("cluster", "health")).code == 2 and "give-up" in done.out and done
    )
    assert f"{lost.base_offset} to {lost.last_offset}" in health.out
    assert "odradek log give-up orders:0" in health.out

    assert orders.command("log", "give-up", "orders").code == 2
    assert "absent" in orders.command("log", "give-up", "absent:0").err
    done = eventually(lambda: (done := orders.command("log", "give-up", "orders:0", "--json")).code == 0 and done)
    assert done.json == [
        {"topic": TOPIC, "partition": 0, "first_offset": lost.base_offset, "last_offset": lost.last_offset}
    ]
    for record in iter_records(lost):
        orders.expected.pop(bytes(record.key), None)
    for number in range(3):
        orders.check(number)
    listed = orders.command("log", "set-aside", "--json").json
    assert {each["file"]: each["bytes"] for each in listed} == {
        str(path): lost.size_in_bytes for number in range(3) for path in orders.files("*.salvaged", number)
    }
    assert orders.command("cluster", "health", "--json").json["set_aside_bytes"] == dict.fromkeys(
        "012", lost.size_in_bytes
    )
    assert "`odradek log set-aside` lists" in orders.command("cluster", "health").out
    assert (
        "Removed 1 file" in orders.command("log", "set-aside", "--remove", "--broker-list", "1", "--topic", TOPIC).err
    )
    assert [len(orders.files("*.salvaged", number)) for number in range(3)] == [1, 0, 1]
    assert "Nothing was given up" in orders.command("log", "give-up", "orders:0").err
    logs = "".join(each.log_file.read_text() for each in orders.brokers)
    offsets = f"offsets=[[{lost.base_offset},{lost.last_offset}]]"
    assert logs.count(f"action=give-up resource=topic name={TOPIC} partition=0 {offsets} error=NONE") == 1
    assert logs.count(f"action=delete-file resource=topic name={TOPIC} partition=0 path=") == 1


def test_a_consumer_reaches_the_end_of_a_log_whose_last_offset_is_given_up(new_orders):
    orders = new_orders()
    with orders.consumer() as consumer:
        for value in (b"kept", b"lost"):
            assert not wire.produce(orders.brokers[1], TOPIC, wire.batch([value])).error_code
        for number in range(3):
            flip(orders.files("*.log", number)[-1], -3)
        assert orders.command("log", "scrub").code == 0
        eventually(lambda: orders.command("log", "give-up", "orders:0", "--json").json, ignoring=(ValueError,))
        consumer.assign([position := TopicPartition(TOPIC, 0, 0)])
        eventually(lambda: not consumer.poll(0.1) and consumer.position([position])[0].offset == 2, "the end")


def test_a_follower_serves_a_repair_with_cluster_action_alone(new_orders):
    """A resource without ACLs is open to everybody, and one with an ACL only as that says."""
    acls = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
    }
    orders = new_orders(settings=acls)
    orders.write(1)
    orders.create_acls(creation(TOPIC, "User:*", operation=Operation.DESCRIBE))

    def error(replica_id):
        return wire.fetch(orders.brokers[0], TOPIC, 0, version=12, replica_id=replica_id).error_code

    assert (error(-1), error(-2)) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.NONE)
    assert "TOPIC_AUTHORIZATION_FAILED" in orders.command("log", "give-up", "orders:0").err
    orders.create_acls(creation("kafka-cluster", "User:*", kind=ResourceType.CLUSTER, operation=Operation.ALTER))
    assert error(-2) == ErrorCode.TOPIC_AUTHORIZATION_FAILED


@pytest.mark.long
@pytest.mark.parametrize("configs", [None, COMPACTED], ids=["delete", "compact"])
def test_a_replica_is_repaired_from_apache_kafka(new_orders, configs):
    kafka.require()
    orders = new_orders(configs, ["kafka", "odradek", "kafka"])
    orders.write(30)
    with orders.stopped():
        flip_a_record(orders)
    orders.check()
