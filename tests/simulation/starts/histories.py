"""Generated histories of one partition on whole brokers, with everything that can move the start of a log.

This module uses only released attributes of a log, so that `comparison.py` can run it on earlier commits.
"""

from collections import Counter
from contextlib import contextmanager, suppress
from pathlib import Path
from random import Random

from odradek.controller.zk.ops import Delete
from odradek.controller.zk.znodes.registrations import REGISTRATIONS
from odradek.network.protocol.messages.alter_replica_log_dirs import (
    AlterReplicaLogDir,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirTopic,
)
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.timer.clock import SystemClock
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.files import Directory, File
from tests.simulation.real.lost_data import EPOCHS
from tests.simulation.real.scripted_site import CONFIG, LOG_STARTS, TP, Site
from tests.simulation.seeds import run_seed
from tests.simulation.tiered.run import CONFIG as TIERED
from tests.support import wire
from tests.support.memory_store import MemoryStore

REPLICAS = (1, 2, 3)
STEPS = 16
OBSERVED = "observed: "
"""Marks the lines of a trace that two trees must have in common."""

_RECORDED, _FRONT = "recorded-log-start", "missing-log-front"
_KINDS = {
    "plain": ({}, {}),
    "compacted": ({"log.cleaner.enable": "true"}, {"cleanup_policy": "compact,delete"}),
    "tiered": (
        {key: value for key, value in TIERED.items() if "remote" in key or "features" in key},
        {"remote_storage_enable": "true", "local_retention_bytes": 900},
    ),
}


class History:
    """Any step may be refused or find nothing to do, since a history does not wait for the cluster to recover."""

    def __init__(self, seed, directory):
        self.rng = Random(f"{seed} starts")
        self.kind = ("plain", "compacted", "plain", "tiered")[seed % 4]
        self.cluster = Cluster(seed, directory, 4, CONFIG | _KINDS[self.kind][0])
        self.counts = Counter([self.kind])
        self.objects = {}
        self.parked = {}
        self.written = 0
        self.deletable = 0
        """No order, retention or upgrade has allowed a deletion above this offset."""
        if self.kind == "tiered":
            self.cluster.new_store = lambda: MemoryStore(self.objects)

    def go(self):
        self.cluster.note(f"{OBSERVED}seed {self.cluster.seed}")
        self.site = site = Site(self.cluster, self.cluster.patch)
        site.start(4, *REPLICAS)
        site.create_topic(segment_bytes=300, min_insync_replicas=self.rng.choice((1, 2)), **_KINDS[self.kind][1])
        self.append(20)
        steps = {
            self.append: 4, self.delete_records: 3, self.expire: 1, self.stop: 1, self.kill: 1, self.cut_power: 1,
            self.start: 5, self.park: 3, self.put_back: 3, self.wipe: 1, self.change_checkpoint: 1, self.upgrade: 2,
            self.truncate: 1, self.elect: 1, self.move: 1,
        }  # fmt: skip
        for step in self.rng.choices(list(steps), list(steps.values()), k=STEPS):
            self.counts[step.__name__] += 1
            step()
            self._observe(step.__name__, self.rng.choice((20, 300, 1_600)))
        self._start(REPLICAS)
        self._observe("the end", 4_000)

    # ---- clients

    def append(self, batches=4):
        for _ in range(batches):
            values = [b"%d" % (self.written + at) for at in range(2)]
            self.written += 2
            batch = wire.batch(values, keys=[b"same", values[1]], timestamps=[SystemClock().wall_ms()] * 2)
            self._ask(self.site.state.leader, wire.produce_request(TP.topic, batch, acks=1), 9)

    def delete_records(self):
        if (log := self._log(leader := self.site.state.leader)) is not None:
            offset = min(log.high_watermark, log.deleted_below + self.rng.choice((1, 1, 3, 5, 6, 9, 100)))
            self.deletable = max(self.deletable, offset)
            wanted = DeleteRecordsTopic(name=TP.topic, partitions=[DeleteRecordsPartition(offset=offset)])
            self._ask(leader, DeleteRecordsRequest(topics=[wanted], timeout_ms=300), 2)

    def expire(self):
        self.deletable = max(self.deletable, self.written)
        self.site.configure("retention.bytes", "900")
        self.cluster.runtime.run_for(self.rng.choice((700, 1_600)))
        self.site.configure("retention.bytes", "-1")

    def elect(self):
        self.site.elect(0 if self.site.state.leader > 0 else 1)

    def move(self):
        broker = self.cluster.brokers[self.rng.choice(REPLICAS)]
        topics = [AlterReplicaLogDirTopic(name=TP.topic, partitions=[0])]
        wanted = AlterReplicaLogDir(path=self.rng.choice(broker.log_dirs), topics=topics)
        self._ask(broker.id, AlterReplicaLogDirsRequest(dirs=[wanted]), 2)

    def _ask(self, number, request, version):
        def once(client):
            with suppress(ConnectionFailed):
                client.ask(number, request, version)
            return True

        if self._log(number) is not None:
            self.site.run(once)

    # ---- processes

    def stop(self):
        self.site.stop(*self._running(self._some()))

    def kill(self):
        self.site.kill(*self._running(self._some()))

    def cut_power(self):
        self.site.kill(*(numbers := self._running(self._some())))
        for number in numbers:
            self.cluster.disk.lose(self.cluster.brokers[number].directory)

    def start(self):
        self._start(self.rng.sample(REPLICAS, 3))

    def truncate(self):
        """The leader goes on alone, and is then replaced by a replica that lacks its last records."""
        if self._log(leader := self.site.state.leader) is not None:
            others = [each for each in REPLICAS if each != leader]
            with self._stopped(others):
                self.append()
                self.delete_records()
                self.site.stop(leader)
            self.cluster.runtime.run_for(300)
            self.site.elect(1)
            self.append(6)

    def _some(self):
        return self.rng.sample(REPLICAS, self.rng.choice((1, 1, 2, 3, 3)))

    def _running(self, numbers):
        return [each for each in numbers if self.cluster.brokers[each].up]

    def _start(self, numbers):
        self.site.start(*(each for each in numbers if not self.cluster.brokers[each].up))

    @contextmanager
    def _stopped(self, numbers):
        self.site.stop(*self._running(numbers))
        yield
        self._start(numbers)

    # ---- files

    def park(self):
        suffix = self.rng.choice(("", "log"))
        self.append()
        for number, _, log in self._disks(self.rng.choice((REPLICAS, self._some()))):
            self._park(number, log, suffix)
        self.cluster.runtime.run_for(self.rng.choice((0, 1_600)))

    def _park(self, number, log, suffix=""):
        for base in _bases(log)[:-1][:1]:
            for name in [each for each in log.names if each.startswith(f"{base:020}.{suffix}")]:
                self.parked.setdefault(number, {})[name] = log.names.pop(name)

    def put_back(self):
        for number, _, log in self._disks(list(self.parked)):
            for name, file in self.parked.pop(number).items():
                if name not in log.names or not log.names[name].content:
                    log.names[name] = file

    def wipe(self):
        with self._stopped([number := self.rng.choice(REPLICAS)]):
            self.cluster.disk.put(self.cluster.brokers[number].directory, Directory())

    def change_checkpoint(self):
        for _, log_dir, log in self._disks([self.rng.choice(REPLICAS)]):
            log_dir.names[LOG_STARTS] = File(b"0\n1\nqueue 0 %d\n" % self.rng.choice(_bases(log) or [0]))

    def upgrade(self):
        """Leaves the files of 0.4.0, or those of Kafka and earlier releases. A first segment may be lost meanwhile."""
        is_kafkas, loses = self.rng.random() < 0.75, self.rng.random() < 0.3
        self.deletable = max(self.deletable, self.written)
        for number, log_dir, log in self._disks(self._some()):
            log.names.pop(_FRONT, None)
            if is_kafkas:
                self.cluster.zookeeper.apply(0, Delete(f"{REGISTRATIONS}/{number}"), watch=False)
                log_dir.names.pop(".odradek_cleanshutdown", None)
                log.names = {name: it for name, it in log.names.items() if not name.endswith(("deleted", _RECORDED))}
            if loses:
                self._park(number, log)

    def _disks(self, numbers):
        with self._stopped(numbers):
            for number in filter(self._directory, numbers):
                with self.site.disk(number) as (log_dir, log):
                    yield number, log_dir, log

    def _directory(self, number):
        return min(Path(self.cluster.brokers[number].directory).glob(f"*/{TP}"), default=None)

    # ---- observations

    def _log(self, number):
        return self.site.log(number) if number > 0 and self.cluster.brokers[number].serving else None

    def _observe(self, step, after_ms):
        self.cluster.runtime.run_for(after_ms)
        self.cluster.note(f"{OBSERVED}after {step}, {self.site.state.leader} leads; {len(self.objects)} objects")
        for number in REPLICAS:
            if (log := self._log(number)) is not None:
                starts = log.deleted_below, log.recorded_start, log.log_start_offset, log.local_log_start_offset
                self.cluster.note(f"{OBSERVED}broker {number} starts at {starts}, and serves to {log.high_watermark}")
                self.counts.update(passed=starts[0] < starts[1], unexplained=starts[1] < starts[2])
                if log.deleted_below > self.deletable:
                    raise InvariantBroken(Invariant.JUSTIFIED_START, f"broker {number} deletes below {starts[0]}")
            if (directory := self._directory(number)) is not None:
                self.counts["set aside"] += any(directory.glob("*.salvaged"))
                self.cluster.note(f"{OBSERVED}broker {number} has {_files(directory)}")


def _bases(log):
    return sorted(int(name.removesuffix(".log")) for name in log.names if name.endswith(".log"))


def _files(directory):
    """The sizes of the files with records, and the contents of those that tell of a start."""
    records = sorted(each for each in directory.iterdir() if each.suffix in (".log", ".salvaged"))
    starts = sorted({*directory.glob("*start*"), directory / _FRONT, directory / EPOCHS, directory.parent / LOG_STARTS})
    found = {each.name.replace("0" * 17, ""): each.stat().st_size for each in records}
    return found | {each.name: b" ".join(each.read_bytes().split()[1:]) for each in starts if each.exists()}


def run(seed):
    return run_seed(seed, History, ("log.partition", "log.deletion.cuts", "broker.replication.repair"))
