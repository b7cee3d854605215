"""The oldest segments are parked elsewhere to free a disk, and are later moved back."""

import contextlib
import os
import re
from urllib.request import urlopen

import pytest

from odradek.dev.ports import free_ports
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from tests.cluster.test_log_dir_moves import move
from tests.support import wire
from tests.support.cluster import HOST, Cluster
from tests.support.commands import run
from tests.support.paths import ROOT
from tests.support.polling import eventually
from tests.support.releases import STOPS_RELEASE, run_from, source_of
from tests.support.replication import leader_of, wait_in_sync

TOPIC = "moving"
COUNT, PARKED = 8, 3
"""It passes missing files without recording that they were not deleted."""
SETTINGS = {
    "zookeeper.session.timeout.ms": "6000",
    "auto.leader.rebalance.enable": "false",
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "200",
    "log.segment.delete.delay.ms": "0",
    "log.flush.start.offset.checkpoint.interval.ms": "200",
}


class Parking(Cluster):
    """Each record has a segment of its own."""

    def begin(self, **configs):
        for broker, port in zip(self.brokers, free_ports(len(self.brokers)), strict=True):
            broker.settings["odradek.http.port"] = str(port)
            broker.settings["log.dirs"] = f"{broker.directory / 'first'},{broker.directory / 'second'}"
        self.start()
        self.create_topic(TOPIC, [range(len(self.brokers))], configs={"segment.bytes": "3000", **configs})
        self.values = [b"record %d " % number + os.urandom(1_000).hex().encode() for number in range(COUNT)]
        for value in self.values:
            assert not wire.produce(self.brokers[0], TOPIC, wire.batch([value], keys=[value[:8]])).error_code
        self.parked = {}

    @contextlib.contextmanager
    def stopped(self):
        for broker in self.brokers:
            assert broker.stop() == 0
        yield
        self.resume(*self.brokers)

    def resume(self, *brokers):
        for broker in brokers:
            broker.start()
        self.wait_ready()
        wait_in_sync(self, TOPIC)

    def files(self, broker, pattern):
        return sorted(broker.replica(TOPIC, 0).glob(pattern))

    def take_away(self, pattern):
        for broker in self.brokers:
            paths = [path for base in range(PARKED) for path in self.files(broker, f"{base:020d}{pattern}")]
            self.parked[broker] = {path.name: path.read_bytes() for path in paths}
            for path in paths:
                path.unlink()

    def park(self, pattern=".*"):
        with self.stopped():
            self.take_away(pattern)
        for broker in self.brokers:
            eventually(lambda each=broker: self.recorded_start(each) == PARKED, broker.log_tail)

    def recorded_start(self, broker):
        return sum(int(path.read_text().split()[1]) for path in self.files(broker, "recorded-log-start"))

    def put_back(self):
        for broker, files in self.parked.items():
            for name, data in files.items():
                (unfinished := broker.directory / name).write_bytes(data)
                unfinished.rename(broker.replica(TOPIC, 0) / name)

    def command(self, *arguments):
        return run(*arguments, "--bootstrap-server", self.running[0].address)

    def delete_records(self, offset):
        wanted = DeleteRecordsTopic(name=TOPIC, partitions=[DeleteRecordsPartition(partition_index=0, offset=offset)])
        request = DeleteRecordsRequest(topics=[wanted], timeout_ms=30_000)
        assert not wire.call(self.leader, request, 1).topics[0].partitions[0].error_code

    @property
    def leader(self):
        return self.brokers[leader_of(self, TOPIC)]

    def get(self, broker, path):
        with urlopen(f"http://{HOST}:{broker.settings['odradek.http.port']}{path}", timeout=30) as page:
            return page.read().decode()

    def counted(self, broker):
        found = re.search(r"^kafka_log_logmanager_committedrecordssetaside (\S+)", self.get(broker, "/metrics"), re.M)
        return float(found[1])

    def set_aside(self, broker):
        """The numbers of the records that the runbook's command reads."""
        text = "".join(
            run("log", "dump", "--print-data-log", str(each)).out for each in self.files(broker, "*.salvaged")
        )
        return [number for number, value in enumerate(self.values) if value.decode() in text]

    def check(self, kept, start=PARKED):
        for broker in self.brokers:
            eventually(lambda each=broker: int(self.files(each, "*.log")[0].stem) == start, broker.log_tail)
            assert self.set_aside(broker) == kept
            eventually(lambda each=broker: self.counted(each) == len(kept))
        assert wire.fetch(self.leader, TOPIC, start - 1).error_code == ErrorCode.OFFSET_OUT_OF_RANGE
        assert [bytes(each.value) for each in wire.records_of(wire.fetch(self.leader, TOPIC, start))] == [
            self.values[start]
        ]


@pytest.fixture
def new_cluster(tmp_path, chroot):
    with contextlib.ExitStack() as stack:

        def begin(replicas, settings=None, **configs):
            cluster = Parking(["odradek"] * replicas, tmp_path, chroot, SETTINGS | (settings or {}))
            stack.callback(cluster.kill)
            cluster.begin(**configs)
            return cluster

        yield begin


@pytest.mark.parametrize(("replicas", "pattern"), [(1, ".*"), (1, ".log"), (3, ".*"), (3, ".log")])
def test_files_that_return_to_stopped_brokers_are_set_aside(new_cluster, replicas, pattern):
    cluster = new_cluster(replicas)
    cluster.park(pattern)
    health = "cluster", "health", "--disk-warning=101", "--disk-critical=101", "--wait-ms=30000"
    assert "Set aside" not in cluster.command(*health).out
    with cluster.stopped():
        cluster.put_back()
    cluster.check([0, 1, 2])
    done = cluster.command(*health)
    (line,) = (each for each in done.out.splitlines() if each.startswith("Set aside:"))
    assert (done.code, "3 committed records on broker 0" in line, "odradek log dump" in line) == (0, True, True)
    cluster.get(cluster.brokers[0], "/health/ready")  # raises unless it is ready
    assert cluster.command("log", "set-aside", "--remove").code == 0
    assert [cluster.counted(broker) for broker in cluster.brokers] == [0] * replicas


@pytest.mark.parametrize("pattern", [".*", ".log"])
def test_files_that_return_to_a_running_broker_survive_a_move_and_a_kill(new_cluster, pattern):
    cluster = new_cluster(1, {"log.initial.task.delay.ms": "3600000"})
    (broker,) = cluster.brokers
    cluster.park(pattern)
    cluster.put_back()
    (target,) = set(broker.log_dirs) - {broker.replica(TOPIC, 0).parent}
    move(broker, 0, target)
    eventually(
        lambda: (
            [each / f"{TOPIC}-0" for each in broker.log_dirs if (each / f"{TOPIC}-0").exists()]
            == [target / f"{TOPIC}-0"]
        )
    )
    cluster.check([0, 1, 2])
    broker.kill()
    cluster.resume(broker)
    cluster.check([0, 1, 2])
    cluster.files(broker, "*.salvaged")[0].unlink()
    cluster.put_back()
    broker.kill()
    cluster.resume(broker)
    assert (cluster.set_aside(broker), cluster.counted(broker)) == ([0, 1, 2], 5)


def test_a_compacted_log_sets_files_aside_while_it_runs(new_cluster):
    cluster = new_cluster(
        1, {"log.cleaner.backoff.ms": "200"}, **{"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}
    )
    cluster.park()
    cluster.put_back()
    cluster.check([0, 1, 2])
    cluster.files(cluster.brokers[0], "*.salvaged")[0].unlink()
    eventually(lambda: cluster.counted(cluster.brokers[0]) == 2)


@pytest.mark.parametrize(("offset", "kept"), [(2, [2]), (PARKED, []), (5, [])])
def test_every_replica_deletes_the_files_of_records_that_were_deleted_meanwhile(new_cluster, offset, kept):
    cluster = new_cluster(3)
    cluster.park()
    cluster.delete_records(offset)
    for broker in cluster.brokers:  # the response waits for the followers only if their start has to move
        eventually(
            lambda each=broker: (
                [path.read_text().split()[1] for path in cluster.files(each, "missing-log-front")]
                == [str(first) for first in kept]
            ),
            ignoring=(FileNotFoundError,),
        )
    with cluster.stopped():
        cluster.put_back()
    cluster.check(kept, max(offset, PARKED))


def test_a_follower_whose_files_return_before_it_has_heard_of_the_start_sets_them_aside(new_cluster):
    cluster = new_cluster(2)
    follower = cluster.brokers[1]
    with cluster.stopped():
        cluster.take_away(".*")
    eventually(lambda: all(cluster.recorded_start(each) == PARKED for each in cluster.brokers))
    cluster.elect(TOPIC, 0)
    assert follower.stop() == 0
    cluster.files(follower, "recorded-log-start")[0].unlink()  # as if it had stopped a moment earlier
    cluster.put_back()
    cluster.resume(follower)
    cluster.check([0, 1, 2])


def test_a_new_replica_adopts_the_start_without_taking_it_for_a_deletion(new_cluster):
    cluster = new_cluster(2)
    cluster.park()
    cluster.reassign(TOPIC, 0, [0])
    eventually(lambda: not any((each / f"{TOPIC}-0").exists() for each in cluster.brokers[1].log_dirs))
    cluster.reassign(TOPIC, 0, [0, 1])
    eventually(lambda: cluster.recorded_start(cluster.brokers[1]) == PARKED)
    cluster.put_back()
    cluster.check([0, 1, 2])


def test_the_earlier_release_and_this_one_open_each_others_files(new_cluster, tmp_path):
    source = source_of(STOPS_RELEASE, tmp_path / "earlier")
    cluster = new_cluster(1)
    (broker,) = cluster.brokers
    cluster.park()
    cluster.put_back()
    cluster.check([0, 1, 2])
    with cluster.stopped():
        run_from(broker, source)
    assert wire.list_offset(broker, TOPIC, -2).offset == PARKED
    assert cluster.command("log", "set-aside").out.count(".salvaged") == PARKED
    cluster.parked = {broker: {path.name: path.read_bytes() for path in cluster.files(broker, f"{PARKED:020d}.*")}}
    cluster.delete_records(PARKED + 1)
    with cluster.stopped():
        run_from(broker, ROOT)
        cluster.put_back()
    cluster.check([0, 1, 2], PARKED + 1)
