"""Runs `odradek backup`, and reads what a consumer sees of a topic."""

import contextlib
import threading
from unittest import mock

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from odradek.client.admin.acls import list_acls
from odradek.client.admin.origins import read_origins
from odradek.copying.backup import catalog, files_target
from odradek.copying.copier import cluster_source
from odradek.copying.groups import Group, set_positions
from odradek.copying.settings import settings_of
from odradek.network.client.cluster_client import ClusterClient
from odradek.timer.clock import SystemClock
from tests.support import commands, wire
from tests.support.copy_models import Killed

DAY_MS = 86_400_000
SECURED = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "allow.everyone.if.no.acl.found": "true"}


def backup(servers, *arguments, code=0):
    done = commands.run("backup", *map(str, arguments), *(("-b", servers) if servers else ()))
    assert done.code == code, done.err
    return done


@contextlib.contextmanager
def earlier_by(age_ms):
    """The commands in the block take the time to be so much earlier, or later if it is negative."""
    wall_ms = SystemClock.wall_ms
    with mock.patch.object(SystemClock, "wall_ms", lambda clock: wall_ms(clock) - age_ms):
        yield


@contextlib.contextmanager
def after_call(owner, method, act, containing=""):
    """Calls `act` after the first call of a method whose first argument has this text. There must be one."""
    original, first = getattr(owner, method), threading.Lock()

    def call(self, *arguments):
        result = original(self, *arguments)
        if containing in str(arguments[:1]) and first.acquire(blocking=False):
            act()
        return result

    with mock.patch.object(owner, method, call):
        yield
    assert first.locked()


@contextlib.contextmanager
def interrupted(owner, method, containing=""):
    """The command in the block dies instead of calling a method with a first argument that has this text."""
    original = getattr(owner, method)

    def call(self, *arguments):
        if containing in str(arguments[:1]):
            raise Killed
        return original(self, *arguments)

    with mock.patch.object(owner, method, call), pytest.raises(Killed):
        yield


def take_small_steps(monkeypatch):
    monkeypatch.setattr(catalog, "_SILENCE_MS", 0)
    monkeypatch.setattr(files_target, "_FILE_BYTES", 1)
    monkeypatch.setattr(files_target, "_PROGRESS_MS", 0)
    monkeypatch.setattr(cluster_source, "_MOST_RESPONSE_BYTES", 500)


class Site:
    """An `odradek.Cluster`, and the place of its backup."""

    def __init__(self, cluster, place):
        self.cluster, self.place = cluster, place

    def client(self):
        return ClusterClient(self.cluster.bootstrap_servers, "test", SystemClock())

    def run(self, *words, code=0):
        done = commands.run(*map(str, words), "-b", self.cluster.bootstrap_servers)
        assert done.code == code, done.err
        return done

    def create(self, *options, code=0):
        return self.run("backup", "create", self.place, *options, code=code)

    def restore(self, *options, code=0):
        return self.run("backup", "restore", self.place, *options, code=code)

    def backup(self, action, *options):
        """A subcommand that needs no cluster."""
        return backup(None, action, self.place, *options, "--output", "json").json

    def runs(self, column):
        return [each[column] for each in self.backup("list")]

    def topics_of(self, run):
        return {each["topic"] for each in self.backup("list", "--run", run)}

    def stored(self):
        """All files with records."""
        return b"".join(each.read_bytes() for each in self.place.rglob("*.log"))

    def fill(self, topic, *values, config=None):
        self.cluster.create_topic(topic, config=config)
        if values:
            self.cluster.produce(topic, *values)

    def commit(self, group, topic, offset):
        with self.client() as client:
            set_positions(client, Group(group, is_share=False), {(topic, 0): (offset, "")})

    def acl(self, words):
        self.run("acls", *words.split())

    def acls(self):
        with self.client() as client:
            return {(it.principal, it.permission, it.operation, it.name) for it in list_acls(client.call_any)}

    def topics(self):
        with self.client() as client:
            return {name for name in client.metadata().topics if not name.startswith("_")}

    def settings(self, topic):
        with self.client() as client:
            return settings_of(client, topic).own

    def origin(self, topic):
        with self.client() as client:
            return read_origins(client, [topic])[topic]

    def values(self, topic):
        return [each[3].decode() for each in content(self.cluster.client_config, topic)[0][2]]

    def keys(self, topic):
        return [each[2] for each in content(self.cluster.client_config, topic)[0][2]]

    def clear(self):
        if any(
            each[0] == "User:ANONYMOUS" for each in self.acls()
        ):  # they may keep the cluster from removing its groups
            self.acl("remove --principal User:ANONYMOUS --force")
        self.cluster.reset()


def content(config, topic):
    """For each partition, its start, its end and its committed records, as librdkafka reads them."""
    consumer = Consumer(
        {
            **config,
            "group.id": "reader",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "check.crcs": True,
            "fetch.wait.max.ms": 10,
        }
    )
    try:
        numbers = sorted(consumer.list_topics(topic, 30).topics[topic].partitions)
        bounds = [consumer.get_watermark_offsets(TopicPartition(topic, number), 30) for number in numbers]
        consumer.assign([TopicPartition(topic, number, bounds[number][0]) for number in numbers])
        found, ended = [[] for _ in numbers], set()
        while len(ended) < len(numbers):
            each = consumer.poll(30)
            if each.error():
                assert each.error().code() == KafkaError._PARTITION_EOF, each.error()
                ended.add(each.partition())
            else:
                found[each.partition()].append(
                    (each.offset(), each.timestamp(), each.key(), each.value(), each.headers())
                )
        return [(*bound, records) for bound, records in zip(bounds, found, strict=True)]
    finally:
        consumer.close()


def transact(config, topic, outcomes, partitions=1):
    """A transaction of two records in each partition for each outcome: c commits, and a aborts."""
    producer = Producer({**config, "transactional.id": wire.fresh_name("tx"), "compression.type": "lz4"})
    producer.init_transactions(30)
    for index, outcome in enumerate(outcomes):
        producer.begin_transaction()
        for number in range(2 * partitions):
            producer.produce(topic, f"{outcome}{index}-{number}" * 20, "key", number % partitions, headers={"n": "1"})
        assert not producer.flush(30)
        (producer.commit_transaction if outcome == "c" else producer.abort_transaction)(30)
    return producer
