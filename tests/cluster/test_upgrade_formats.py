"""What a release with a journal has left opens whole: journal, origins, closed topics, backups and cluster files."""

import os
import subprocess
import sys
from dataclasses import replace

import pytest

from odradek.client.admin.origins import read_origins
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.origin_tags import Opened
from tests.support import wire
from tests.support.backups import backup, content, transact
from tests.support.cluster import ROOT, SYNCS, Cluster
from tests.support.commands import run
from tests.support.filling import set_origin
from tests.support.moves import Move, origin_of
from tests.support.offset_requests import commit_offset, fetch_offset
from tests.support.polling import eventually
from tests.support.releases import CLOSING_RELEASE, JOURNAL_RELEASE, run_from, since, source_of
from tests.support.replication import read_back

pytestmark = pytest.mark.system


@pytest.fixture(scope="module", params=since(JOURNAL_RELEASE))
def release(request, tmp_path_factory):
    return source_of(request.param, tmp_path_factory.mktemp("release"))


@pytest.fixture
def old(release, zookeeper, tmp_path):
    """One broker of the release. Its session is short, so that a killed one is soon forgotten."""
    settings = SYNCS | {"zookeeper.session.timeout.ms": "4000"}
    cluster = Cluster(["odradek"], tmp_path / "old", f"{zookeeper}/{wire.fresh_name('old')}", settings)
    run_from(cluster.brokers[0], release)
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


def run_old(release, cluster, *arguments):
    command = [sys.executable, "-m", "odradek", *map(str, arguments), "-b", cluster.bootstrap]
    environment = os.environ | {"PYTHONPATH": str(release)}
    done = subprocess.run(command, cwd=release, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def upgrade(cluster, *topics):
    run_from(cluster.brokers[0], ROOT)
    cluster.start()
    for topic in topics:
        cluster.wait_topic(topic, 1)


def seen(cluster, topic):
    return content({"bootstrap.servers": cluster.bootstrap}, topic)


def write(cluster, topic, outcomes):
    """Returns the topic's content once these transactions have ended."""
    end = seen(cluster, topic)[0][1] + 3 * len(outcomes)
    transact({"bootstrap.servers": cluster.bootstrap}, topic, outcomes)
    eventually(lambda: seen(cluster, topic)[0][1] == end)
    return seen(cluster, topic)


def test_the_journal_brings_back_what_a_segment_has_lost(old):
    topic, (broker,) = old.create_topic(), old.brokers
    values = [b"%d" % number for number in range(20)]
    for value in values:
        assert wire.produce(broker, topic, wire.batch([value])).error_code == ErrorCode.NONE
    broker.kill()
    (segment,) = broker.replica(topic, 0).glob("*.log")
    os.truncate(segment, segment.stat().st_size // 2)  # as after a loss of power
    upgrade(old, topic)
    assert read_back(old, topic, 1) == {0: values}


def test_an_opened_copy_keeps_its_origin_and_an_unfinished_move_goes_on(release, old, make_cluster):
    source = make_cluster(["odradek"])
    opened, unfinished = topics = source.create_topic(), source.create_topic()
    for topic in topics:
        write(source, topic, "cac")
    move = "migrate", "--from", source.bootstrap, "--quiet-ms", "50", "--topic"
    run_old(release, old, *move, opened, "--finish")
    run_old(release, old, *move, unfinished, "--once")
    assert old.brokers[0].stop() == 0
    upgrade(old, *topics)
    with source.client() as client:
        ids = {topic: client.topic(topic).topic_id for topic in topics}
    with old.client() as client:
        origins = read_origins(client, topics)
    assert replace(origins[opened], complete_ms=0, is_early=False) == Opened(ids[opened], (9,))  # 0.13.0 sets neither
    assert (origins[unfinished].topic_id, origins[unfinished].is_filling) == (ids[unfinished], True)
    assert wire.produce(old.brokers[0], unfinished, wire.batch([b"early"])).error_code == ErrorCode.POLICY_VIOLATION
    write(source, unfinished, "ac")
    done = run(*move, unfinished, "--finish", "-b", old.bootstrap)
    assert done.code == 0, done.err
    assert [seen(old, topic) for topic in topics] == [seen(source, topic) for topic in topics]


@pytest.mark.parametrize("release", since(CLOSING_RELEASE), indirect=True)
def test_a_closed_topic_stays_closed_and_takes_the_way_back(release, old, make_cluster):
    topic, new = old.create_topic(), make_cluster(["odradek"])
    write(old, topic, "cac")
    switch = "migrate", "--quiet-ms", "50", "--finish", "--close-source", "--from"
    run_old(release, new, *switch, old.bootstrap)
    assert old.brokers[0].stop() == 0
    upgrade(old, topic)
    assert wire.produce(old.brokers[0], topic, wire.batch([b"late"])).error_code == ErrorCode.POLICY_VIOLATION
    expected = write(new, topic, "ac")
    done = run(*switch, new.bootstrap, "-b", old.bootstrap)
    assert done.code == 0, done.err
    assert seen(old, topic) == expected
    assert wire.produce(old.brokers[0], topic, wire.batch([b"back"])).error_code == ErrorCode.NONE


@pytest.mark.parametrize("release", since(CLOSING_RELEASE), indirect=True)
def test_an_old_broker_keeps_the_mark_of_missed_tombstones_and_switches_both_ways(old, make_cluster):
    move = Move(make_cluster(["odradek"]), old)
    topic = move.topic(2)
    move.ok("--once")
    set_origin(old, topic, replace(origin_of(old, topic), may_lack=True))
    assert "may lack tombstones, and is copied afresh" in move.ok("--finish", "--close-source").err
    move.back.write(topic, 1)
    move.back.ok("--finish", "--close-source")
    assert (move.back.end(topic), origin_of(old, topic).is_closed) == (3, True)


def test_a_backup_is_restored_and_continued(release, old, make_cluster, tmp_path):
    topic, place, new = old.create_topic(), tmp_path / "backup", make_cluster(["odradek"])
    first = write(old, topic, "caca")
    commit_offset(old, "billing", topic, 7)
    run_old(release, old, "backup", "create", place)
    files = {path: path.read_bytes() for path in place.rglob("*.log")}
    backup(None, "check", place)
    backup(new.bootstrap, "restore", place)
    assert (seen(new, topic), fetch_offset(new, "billing", topic)) == (first, 7)
    second = write(old, topic, "ac")
    backup(old.bootstrap, "create", place)
    assert files.items() < {path: path.read_bytes() for path in place.rglob("*.log")}.items()
    for number, expected in ((1, first), (2, second)):
        backup(new.bootstrap, "restore", place, "--run", number, "--topic", topic, "--as", f"run{number}")
        assert seen(new, f"run{number}") == expected


def test_an_exported_cluster_file_is_applied(release, old, make_cluster, tmp_path):
    topic, file = old.create_topic(partitions=2, configs={"cleanup.policy": "compact"}), tmp_path / "cluster.yaml"
    run_old(release, old, "export", file)
    assert "agrees" in run("apply", str(file), "--dry-run", "-b", old.bootstrap).out
    new = make_cluster(["odradek"])
    done = run("apply", str(file), "--force", "-b", new.bootstrap)
    assert done.code == 0, done.err
    described = run("topics", "describe", topic, "-b", new.bootstrap).out
    assert ("PartitionCount: 2" in described, "cleanup.policy=compact" in described) == (True, True)
