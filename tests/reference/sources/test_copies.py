"""A backup and a move of each release are exact, and take no new topic for the deleted one of its name."""

import pytest

from odradek.copying.copier.cluster_source import ClusterSource
from odradek.copying.copier.sides import TopicFailure
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.group_offsets import commit_offsets, fetch_offsets
from tests.reference.sources.filled import create, delete, ok, write
from tests.support.backups import content, transact
from tests.support.commands import run
from tests.support.polling import eventually

pytestmark = pytest.mark.system

POLICIES = pytest.mark.parametrize("policy", ["delete", "compact"])


def seen(cluster, topic):
    return content({"bootstrap.servers": cluster.bootstrap}, topic)


def position(cluster, topic):
    with cluster.client() as client:
        return fetch_offsets(client, topic, [(topic, 0)])[topic, 0][1]


def migrate(source, target, topic, *options):
    sides = "--from", source.bootstrap, "-b", target.bootstrap
    return run("migrate", *sides, "--topic", topic, "--quiet-ms", "50", *options)


@pytest.fixture
def busy(source):
    """A topic with 6 MB, a group's position, and a committed, an aborted and an open transaction with its producer."""
    topic = create(source)
    write(source, topic, 60, 100_000, 5)
    producer = transact({"bootstrap.servers": source.bootstrap}, topic, "ca")
    with source.client() as client:
        commit_offsets(client, topic, {(topic, 0): (7, "")})
    producer.begin_transaction()
    producer.produce(topic, b"open")
    assert producer.flush(30) == 0
    return topic, producer


def commit(source, topic, producer):
    producer.commit_transaction(30)
    eventually(lambda: len(seen(source, topic)[0][2]) == 63)


def test_a_backup_is_restored_exactly(source, target, busy, tmp_path):
    (topic, producer), place = busy, tmp_path / "backup"
    held = run("backup", "create", str(place), "--topic", topic, "--transaction-wait-ms", "0", "-b", source.bootstrap)
    assert (held.code, "open transaction" in held.err) == (1, True), held.err
    commit(source, topic, producer)
    ok(source, "backup", "create", place, "--topic", topic)
    ok(target, "backup", "restore", place)
    assert (seen(target, topic), position(target, topic)) == (seen(source, topic), 7)


def test_a_move_waits_for_the_open_transaction_and_is_exact(source, target, busy):
    topic, producer = busy
    held = migrate(source, target, topic, "--finish", "--transaction-wait-ms", "0")
    assert (held.code, "open transaction" in held.err) == (1, True), held.err
    commit(source, topic, producer)
    done = migrate(source, target, topic, "--finish")
    assert done.code == 0, done.err
    assert (seen(target, topic), position(target, topic)) == (seen(source, topic), 7)


def recreate(source, topic, policy, count):
    delete(source, topic)
    write(source, create(source, "--config", f"cleanup.policy={policy}", name=topic), count)


@POLICIES
def test_later_commands_do_not_continue_a_copy_with_a_new_topic(source, target, tmp_path, policy):
    topic, place = create(source, "--config", f"cleanup.policy={policy}"), tmp_path / "backup"
    write(source, topic, 5)
    ok(source, "backup", "create", place, "--topic", topic)
    assert migrate(source, target, topic, "--once").code == 0
    recreate(source, topic, policy, 8)
    assert migrate(source, target, topic, "--finish").code == 1
    run("backup", "create", str(place), "--topic", topic, "-b", source.bootstrap)
    delete(target, topic)
    ok(target, "backup", "restore", place, "--run", 2)
    assert seen(target, topic) == seen(source, topic)


@POLICIES
@pytest.mark.parametrize("is_described", [False, True], ids=["within a round", "between rounds"])
def test_a_running_copier_gets_nothing_of_a_new_topic(source, policy, is_described):
    topic = create(source, "--config", f"cleanup.policy={policy}")
    write(source, topic, 5)
    with source.client() as client:
        reader, partition = ClusterSource(client), TopicPartition(topic, 0)

        def read(first, end):
            return [each for found in reader.read({partition: range(first, end)}, ()) for each in found]

        (before,) = reader.describe([topic])
        assert [each.position for each in read(0, 3) + read(3, 5)] == [3, 5]
        recreate(source, topic, policy, 8)
        (after,) = reader.describe([topic]) if is_described else read(5, 8)
    assert isinstance(after, TopicFailure) or (is_described and after.topic_id != before.topic_id)


def test_cleaning_and_deleting_what_was_read_is_no_new_topic(source):
    settings = "cleanup.policy=compact,delete", "segment.ms=1", "min.cleanable.dirty.ratio=0.001"
    topic = create(source, *(word for each in settings for word in ("--config", each)))
    write(source, topic, 5, per_batch=5)
    with source.client() as client:
        reader, partition = ClusterSource(client), TopicPartition(topic, 0)
        reader.describe([topic])
        assert [each.position for found in reader.read({partition: range(5)}, ()) for each in found][-1] == 5
        for count, first in ((2, 2), (5, 5)):
            write(source, topic, count)

            def is_cleaned(first=first):
                write(source, topic, 1)
                return seen(source, topic)[0][2][0][0] >= first

            eventually(is_cleaned, "the cleaning")
            assert not isinstance(reader.describe([topic])[0], TopicFailure)
        ok(source, "delete-records", f"{topic}:0:6")
        assert not isinstance(reader.describe([topic])[0], TopicFailure)
