"""Two clusters between which `odradek migrate` moves topics."""

import contextlib
import subprocess
import sys

from confluent_kafka import Consumer

from odradek.client.admin.acls import list_acls
from odradek.client.admin.origins import read_origins
from odradek.network.client.group_offsets import commit_offsets, fetch_offsets
from odradek.network.protocol.errors import ErrorCode
from tests.support import kafka4, wire
from tests.support.cluster import python_environment
from tests.support.commands import run
from tests.support.paths import ROOT
from tests.support.polling import eventually
from tests.support.replication import QUIET

SECURED = {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "allow.everyone.if.no.acl.found": "true"}
SOURCE_DEFAULTS = {"log.retention.ms": "-1", "message.max.bytes": "5000000", "log.cleanup.policy": "compact,delete"}


class Move:
    def __init__(self, old, new):
        self.old, self.new = old, new

    def run(self, *options):
        return run("migrate", "--from", self.old.bootstrap, "-b", self.new.bootstrap, "--quiet-ms", "50", *options)

    def ok(self, *options):
        done = self.run(*options)
        assert done.code == 0, done
        return done

    def refused(self, text, *options):
        done = self.run(*options)
        assert (done.code, text in done.err) == (1, True), done
        return done

    @property
    def back(self):
        return Move(self.new, self.old)

    def topic(self, count=10, name=None, **options):
        """A topic at the source, with so many records in partition 0."""
        name = self.old.create_topic(name, **options)
        self.write(name, count)
        return name

    def write(self, topic, count, value=b"v"):
        for _ in range(count):
            assert not wire.produce(self.old.brokers[0], topic, wire.batch([value], keys=[b"k"])).error_code

    def is_open(self, topic):
        return origin_of(self.new, topic).is_open

    def end(self, topic):
        return wire.list_offset(self.new.brokers[0], topic, -1).offset


def commit(cluster, group, topic, offset, metadata=""):
    with cluster.client() as client:
        assert commit_offsets(client, group, {(topic, 0): (offset, metadata)}) == {(topic, 0): ErrorCode.NONE}


def committed(cluster, group, topic):
    with cluster.client() as client:
        return fetch_offsets(client, group, [(topic, 0)])[topic, 0][1:]


@contextlib.contextmanager
def member(cluster, group, topic):
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": group, "enable.auto.commit": False}
    with contextlib.closing(Consumer(settings | QUIET)) as consumer:
        consumer.subscribe([topic])
        eventually(lambda: consumer.poll(0.05) or consumer.assignment(), "an assignment")
        yield consumer


@contextlib.contextmanager
def two_clusters(zookeeper, directory):
    def running(name, settings):
        return kafka4.running_kafka4("odradek", directory / name, f"{zookeeper}/{wire.fresh_name(name)}", settings)

    with running("old", SECURED | SOURCE_DEFAULTS) as old, running("new", SECURED) as new:
        yield Move(old, new)


def origin_of(cluster, topic):
    with cluster.client() as client:
        return read_origins(client, [topic]).get(topic)


def administer(cluster, line):
    done = run(*line.split(), "-b", cluster.bootstrap)
    assert done.code == 0, done
    return done.out


def acls_of(cluster, principal):
    with cluster.client() as client:
        found = list_acls(client.call_any)
    return sorted((it.permission, it.operation, it.name, it.pattern) for it in found if it.principal == principal)


@contextlib.contextmanager
def following(arguments, output, program=(sys.executable, "-m", "odradek")):
    """Runs `odradek` in a process of its own, and appends all that it prints to a file."""
    with output.open("a") as file:
        command = [*program, *arguments]
        process = subprocess.Popen(command, stdout=file, stderr=file, env=python_environment(), cwd=ROOT)
    try:
        yield process
    finally:
        process.kill()
        process.wait()
