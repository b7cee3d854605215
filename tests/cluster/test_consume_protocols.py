"""``odradek consume --group-protocol``, beside confluent-kafka's members and through a broker restart."""

import contextlib
import signal
import subprocess

import pytest
from confluent_kafka import Consumer, ShareConsumer

from odradek.client.groups.view import view
from odradek.network.client.group_offsets import fetch_offsets
from odradek.network.protocol.messages.leave_group import LeaveGroupRequest, MemberIdentity
from tests.support import commands, wire
from tests.support.cluster import running_cluster
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.terminals import Output, running_command

SETTINGS = {
    f"group.{kind}.{name}heartbeat.interval.ms": "500" for kind in ("consumer", "share") for name in ("", "min.")
}


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    with running_cluster(["odradek"] * 2, tmp_path_factory.mktemp("c"), f"{zookeeper}/protocols", SETTINGS) as running:
        yield running


class Group:
    """A group that starts at the beginning of a topic with four partitions."""

    def __init__(self, cluster, protocol):
        self.cluster, self.name, self.written = cluster, wire.fresh_name("group"), []
        self.topic = cluster.create_topic(partitions=4)
        self.arguments = ["consume", self.topic, "-b", cluster.bootstrap, "-g", self.name, "--group-protocol", protocol]
        self.arguments += ["--request-timeout-ms", "60000"]  # a broker that restarts may be slow
        if protocol == "share":
            assert self.run("configs", "set", "--group", self.name, "share.auto.offset.reset=earliest").code == 0
        else:
            self.arguments.append("--from-beginning")

    def run(self, *arguments, **options):
        return commands.run(*arguments, "-b", self.cluster.bootstrap, **options)

    def write(self, count=5):
        for partition in range(4):
            values = [f"{len(self.written) + n:04}" for n in range(count)]
            assert self.run("produce", self.topic, "-p", str(partition), stdin="\n".join(values).encode()).code == 0
            self.written += values

    def consume(self, *arguments):
        done = commands.run(*self.arguments, *arguments)
        assert (done.code, done.err) == (0, "")
        return done.out.splitlines()

    def view(self):
        with self.cluster.client() as client:
            return view(client, self.name)

    def shares(self):
        return sorted(len(member.partitions) for member in self.view().members)

    def is_finished(self):
        rows = self.run("groups", "describe", self.name, "--json").json
        return [row["lag"] for row in rows] == [0] * 4

    @contextlib.contextmanager
    def member(self):
        with running_command(*self.arguments, stdout=subprocess.PIPE) as process:
            yield Output(process.stdout)
            process.send_signal(signal.SIGINT)
            assert process.wait(60) == 0, process.stderr.read()


@contextlib.contextmanager
def confluent_member(group, protocol):
    """Yields a function that polls once and returns all values so far."""
    config = {"bootstrap.servers": group.cluster.bootstrap, "group.id": group.name}
    own = {"group.protocol": "consumer", "auto.offset.reset": "earliest"}
    consumer, values = ShareConsumer(config) if protocol == "share" else Consumer(config | own), []

    def poll():
        messages = consumer.poll(0.1) if protocol == "share" else consumer.consume(100, 0.1)
        values.extend(each.value().decode() for each in messages)
        return values

    with contextlib.closing(consumer):
        consumer.subscribe([group.topic])
        yield poll


def test_exit_at_end_waits_for_the_assignment(cluster):
    group = Group(cluster, "consumer")
    group.write()
    assert sorted(group.consume("-e")) == group.written
    with cluster.client() as client:
        assert [each.offset for each in fetch_offsets(client, group.name).values()] == [5] * 4


@pytest.mark.parametrize("protocol", ["consumer", "share"])
def test_beside_a_real_client(cluster, protocol):
    group = Group(cluster, protocol)
    with group.member() as ours:
        group.write()
        ours.wait_for(20)
        with confluent_member(group, protocol) as poll:
            eventually(lambda: (poll(), group.shares())[1] == [2, 2], "two partitions for each member")
            group.write()
            eventually(lambda: len(poll()) + len(ours.lines()) >= 40, "all records")
            theirs = poll()
            assert theirs
        eventually(lambda: group.shares() == [4], "all partitions for the command")
        group.write()
        assert sorted(ours.wait_for(60 - len(theirs)) + theirs) == group.written
    assert group.is_finished()


@linux_only("the content of a pipe")
@pytest.mark.parametrize("protocol", ["consumer", "share"])
def test_what_head_has_dropped_is_delivered_again(cluster, protocol):
    group = Group(cluster, protocol)
    group.write()
    with running_command(*group.arguments, stdout=subprocess.PIPE) as process:
        head = subprocess.Popen(["head", "-n", "2"], stdin=process.stdout, stdout=subprocess.PIPE, text=True)
        process.stdout.close()
        got = head.communicate(timeout=60)[0].split()
        assert (process.wait(60), process.stderr.read()) == (0, b"")
    with group.member() as ours:
        eventually(lambda: {*got, *ours.lines()} == set(group.written), "the other records")


def test_a_removed_member_joins_again(cluster):
    group = Group(cluster, "consumer")
    with group.member() as ours, cluster.client() as client:
        group.write()
        eventually(lambda: ours.wait_for(20) and group.is_finished(), "the commits")
        request = LeaveGroupRequest(
            group_id=group.name, members=[MemberIdentity(member_id=group.view().members[0].member_id)]
        )
        assert [each.error_code for each in client.call_coordinator(group.name, 0, request).members] == [0]
        eventually(lambda: group.shares() == [4], "the member's return")
        group.write()
        assert sorted(ours.wait_for(40)) == group.written


def test_a_group_of_another_type_is_refused(cluster):
    for protocol, other in (("share", "consumer"), ("consumer", "share")):
        group = Group(cluster, protocol)
        group.consume("--timeout-ms", "1")
        done = group.run("consume", group.topic, "-g", group.name, "--group-protocol", other)
        assert (done.code, done.err.count("\n"), f"use --group-protocol {protocol}" in done.err) == (1, 1, True), done


@pytest.mark.parametrize("option", ["--from-beginning", "--exit-at-end", "--read-committed", "--until=1m"])
def test_options_that_a_share_group_lacks(cluster, option):
    done = commands.run("consume", "t", "-b", cluster.bootstrap, "-g", "g", "--group-protocol", "share", option)
    assert (done.code, "does not apply to a share group" in done.err) == (2, True)


def test_through_a_restart_of_each_broker(cluster):
    groups = [Group(cluster, protocol) for protocol in ("consumer", "share")]
    with contextlib.ExitStack() as stack:
        outputs = [stack.enter_context(group.member()) for group in groups]
        for broker in [*cluster.brokers, None]:
            for group, output in zip(groups, outputs, strict=True):
                group.write()
                assert sorted(output.wait_for(len(group.written))) == group.written
                eventually(group.is_finished, "the commits or acknowledgements")
            if broker is not None:
                broker.stop()
                broker.start()
                cluster.wait_ready()
