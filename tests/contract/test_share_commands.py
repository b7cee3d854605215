"""`odradek groups`, `configs`, `consume` and `log dump` on share groups."""

from __future__ import annotations

import json
import re
import subprocess

import pytest

from odradek.client.groups.offsets import commit_offsets
from odradek.client.times import parse_duration
from odradek.log.topic_partition import TopicPartition
from odradek.spark_jobs.jobs.mirroring.groups import groups_of
from tests.cluster.test_consume_protocols import Group
from tests.reference import kafka, kraft
from tests.support import wire
from tests.support.commands import run
from tests.support.consumer_member import groups_everywhere, wait_assignable
from tests.support.polling import eventually
from tests.support.share_groups import wait_for_coordinators
from tests.support.share_member import ACCEPT, ShareMember

RECORDS = 10


def create_known_topic(cluster, partitions=1, **options):
    """A new topic that each group coordinator knows. Kafka's learn of it later than its Metadata responses do."""
    topic, broker = cluster.create_topic(partitions=partitions, **options), cluster.brokers[0]
    if broker.kind == "kafka":
        groups = groups_everywhere(int(broker.settings["offsets.topic.num.partitions"]))
        with wire.connected(broker) as connection:
            wait_for_coordinators(cluster, connection, groups)
            wait_assignable(connection, groups, [topic], partitions)
    return topic


class Queue:
    """A share group with the start offset 3, whose one member has accepted the records 5 and 6 of ten: lag 5."""

    def __init__(self, cluster):
        self.cluster, broker = cluster, cluster.brokers[0]
        self.topic, self.group = create_known_topic(cluster, configs={"retention.ms": "-1"}), wire.fresh_name("queue")
        jobs = wire.batch([b"job"] * RECORDS, timestamps=range(1000, 1000 + RECORDS))
        assert wire.produce(broker, self.topic, jobs).error_code == 0
        self.groups("reset-offsets", self.group, "--share", "--topic", self.topic, "--to-offset", "3", "--execute")
        self.member = ShareMember(broker, self.group, self.topic)
        self.member.acquire()
        assert self.member.acknowledge((5, 6, ACCEPT)) == 0

    def run(self, *arguments, **options):
        return run(*arguments, "-b", self.cluster.bootstrap, **options)

    def groups(self, *arguments):
        done = self.run("groups", *arguments, "--json")
        assert done.code == 0, done
        return done.json

    def progress(self, group=None):
        return [(row["start_offset"], row["lag"]) for row in self.groups("describe", group or self.group)]


@pytest.fixture
def queue(kafka4):
    made = Queue(kafka4)
    yield made
    made.member.close()


def test_list_and_describe(queue):
    group, topic = queue.group, queue.topic
    row = {"group": group, "type": "share", "state": "Stable"}
    assert row in queue.groups("list")
    assert row in queue.groups("list", "--type", "share")
    assert row not in queue.groups("list", "--type", "classic", "--type", "consumer")
    heads, (*cells, age) = (line.split() for line in queue.run("groups", "describe", group).out.splitlines())
    assert heads == ["GROUP", "TOPIC", "PARTITION", "START-OFFSET", "LOG-END-OFFSET", "LAG", "#MEMBERS", "AGE"]
    assert cells == [group, topic, "0", "3", "10", "5", "1"]
    assert parse_duration(age) is not None
    (member,) = queue.groups("describe", group, "--members", "--verbose")
    assert (member["consumer_id"], member["client_id"], member["assignment"]) == (
        queue.member.id,
        "share",
        f"{topic}(0)",
    )
    (state,) = queue.groups("describe", group, "--state")
    assert (state["assignment_strategy"], state["state"], state["members"]) == ("simple", "Stable", 1)
    assert "no such group" in queue.run("groups", "describe", "absent").err


def test_a_group_with_members_is_not_changed(queue):
    for arguments, advice in (
        (["reset-offsets", queue.group, "--all-topics", "--to-earliest", "--execute"], "stop its consumers"),
        (["delete-offsets", queue.group, "--topic", queue.topic], "stop its members"),
        (["delete", queue.group], "stop its members"),
    ):
        done = queue.run("groups", *arguments)
        assert (done.code, advice in done.err) == (1, True), done
    assert queue.progress() == [(3, 5)]


def test_reset_offsets(queue):
    queue.member.leave()
    for strategy, offset in {
        ("--to-earliest",): 0,
        ("--to-latest",): RECORDS,
        ("--to-current",): 3,
        ("--to-offset", "99"): RECORDS,
        ("--shift-by", "-2"): 1,
        ("--to-datetime", "1970-01-01T00:00:01.004"): 4,
        ("--by-duration", "1h"): RECORDS,
    }.items():
        (row,) = queue.groups("reset-offsets", queue.group, "--all-topics", *strategy)
        assert row["new_offset"] == offset, strategy
    assert queue.progress() == [(3, 5)]
    queue.groups("reset-offsets", queue.group, "--topic", queue.topic, "--shift-by", "1", "--execute")
    assert queue.progress() == [(4, 6)]
    unread = queue.run("groups", "reset-offsets", queue.group, "--topic", queue.cluster.create_topic(), "--to-current")
    assert (unread.code, "has no start offset" in unread.err) == (1, True)


def test_export_and_import_keep_the_types_apart(queue):
    consumers, copy = wire.fresh_name("consumers"), wire.fresh_name("copy")
    with queue.cluster.client() as client:
        assert commit_offsets(client, consumers, {TopicPartition(queue.topic, 0): 1}) == []
        assert groups_of(client, f"{consumers}|{queue.group}") == [consumers]
    export = ("groups", "reset-offsets", "--export")
    done = queue.run(*export, "--all-groups")
    assert (consumers in done.out, queue.group in done.out, "--share" in done.err) == (True, False, True)
    done = queue.run(*export, "--all-groups", "--share")
    assert (consumers in done.out, f"{queue.group},{queue.topic},0,3" in done.out) == (False, True)
    saved = queue.run(*export, queue.group).out.encode()
    restore = ("--share", "--from-file", "-", "--execute")
    assert queue.run("groups", "reset-offsets", copy, *restore, stdin=saved).code == 0
    assert queue.progress(copy) == [(3, 7)]
    assert "is not a share group" in queue.run("groups", "reset-offsets", consumers, *restore, stdin=saved).err


def test_delete_offsets_and_the_group(queue):
    queue.member.leave()
    other = create_known_topic(queue.cluster, partitions=2)
    queue.groups("reset-offsets", queue.group + "-other", "--share", "--topic", other, "--to-offset", "0", "--execute")
    done = queue.run("groups", "delete-offsets", queue.group, "--topic", f"{other}:0")
    assert (done.code, "deleted by topic" in done.err) == (2, True)
    done = queue.run("groups", "delete-offsets", queue.group, "--topic", other)
    assert (done.code, "no offset information" in done.out) == (1, True), done
    assert queue.groups("delete-offsets", queue.group, "--topic", queue.topic)[0]["status"] == "deleted"
    assert queue.progress() == []
    assert queue.groups("delete", queue.group) == [{"group": queue.group, "deleted": True}]
    assert queue.group not in [row["group"] for row in queue.groups("list")]


def test_consume_does_not_join_a_share_group(queue):
    done = queue.run("consume", queue.topic, "--group", queue.group)
    assert (done.code, "is a share group" in done.err) == (1, True), done


@pytest.mark.parametrize("protocol", ["consumer", "share"])
def test_each_run_of_consume_continues_after_the_printed_records(kafka4, protocol):
    group = Group(kafka4, protocol)
    group.write()
    first, second = group.consume("--max", "7"), group.consume("--max", "13")
    assert sorted(first + second) == group.written
    assert group.consume("--timeout-ms", "300") == []
    assert (group.view().group_type, group.view().members) == (protocol, [])
    eventually(group.is_finished, "no lag")


def test_configs_of_a_group_that_does_not_exist_yet(kafka4):
    def configs(*arguments):
        return run("configs", *arguments, "-b", kafka4.bootstrap)

    def shown(*entity):
        return {(row["entity"], row["key"], row["value"]) for row in configs("describe", *entity, "--json").json}

    group, topic = wire.fresh_name("queue"), kafka4.create_topic()
    assert configs("set", "--topic", topic, "errors.deadletterqueue.group.enable=true").code == 0
    wanted = ("share.record.lock.duration.ms=20s", f"errors.deadletterqueue.topic.name={topic}")
    assert configs("set", "--group", group, *wanted).code == 0
    expected = {
        (f"group {group}", "share.record.lock.duration.ms", "20000"),
        (f"group {group}", "errors.deadletterqueue.topic.name", topic),
    }
    eventually(lambda: expected <= shown("--entity-type", "groups"), "the group's configs")
    assert shown("--topic", topic) == {(f"topic {topic}", "errors.deadletterqueue.group.enable", "true")}
    done = configs("set", "--group", group, "share.auto.offset.reset=never")
    assert (done.code, "share.auto.offset.reset" in done.err) == (1, True)


@pytest.mark.parametrize(
    ("topic", "flag", "types"),
    [
        ("__consumer_offsets", "--offsets-decoder", {"10", "11", "12", "13", "14", "15"}),
        ("__share_group_state", "--share-group-state-decoder", {"0", "1"}),
    ],
)
def test_log_dump_decodes_share_records(queue, topic, flag, types):
    broker = queue.cluster.brokers[0]
    files = [str(path) for path in sorted(broker.data.glob(f"{topic}-*/*.log"))]

    def records(text):
        return [tuple(map(json.loads, each)) for each in re.findall(rf"key: (.*{queue.group}.*) payload: (.*)", text)]

    ours = records(run("log", "dump", flag, *files).out)
    assert {key["type"] for key, _ in ours} == types
    if broker.kind == "kafka":
        tool = ("org.apache.kafka.tools.DumpLogSegments", flag, "--files", ",".join(files))
        command = kafka.java_command(kafka.require(kraft.VERSION), *tool, tool=True)
        assert ours == records(subprocess.run(command, capture_output=True, text=True, timeout=120, check=True).stdout)


def test_features_read_as_words_and_levels(kafka4):
    described = run("cluster", "describe", "-b", kafka4.bootstrap).out
    assert re.search(r"^Features: +(\S+=\d+, )+transaction.version=2$", described, re.MULTILINE), described
    if kafka4.brokers[0].kind == "odradek":
        listed = run("features", "list", "-b", kafka4.bootstrap).out.split()[3:]
        assert listed == ["kafka4", "yes", "-", "tiered-storage", "no", "0"]
