"""The invariants of replicas. They follow from what brokers write to their files, and from their metrics."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from odradek.log.errors import LogError
from odradek.log.records.batch import RecordBatch
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.operators.model import Batch, Topic, records_of
from tests.simulation.real.brokers import Cluster, SimBroker
from tests.simulation.real.disk import path_of_file
from tests.support.batches import iter_batches

_ALARMS = "DamagedRangesFoundPerSec", "DamagedRangesRepairedPerSec", "FilesRebuiltPerSec"


@dataclass
class Replica:
    """What one broker has of one partition."""

    written: dict[int, Batch] = field(default_factory=dict)
    """By base offset, the batch that it has last appended there."""
    last: Batch | None = None
    reached: int = 0
    """Its highest high watermark."""
    appended_ms: int = 0
    """When it has last appended a batch, by the wall clock. After a kill, only that batch's timestamps can tell."""
    was_away: bool = False
    """For longer than `delete.retention.ms`, and it has not been in the ISR since."""
    has_had_other_release: bool = False
    """Such a release keeps no record of the tombstones that it removes."""
    set_aside: set[Batch] = field(default_factory=set)
    alone: list[Batch] = field(default_factory=list)
    """What it has appended as a leader below `min.insync.replicas`."""


class Replicas:
    """Builds the topics' histories. `look` has to be called often, and before a broker is killed."""

    def __init__(self, cluster: Cluster, topics: list[Topic], counts: Counter[str]) -> None:
        self.cluster = cluster
        self.topics = {str(topic): topic for topic in topics}
        self.of = {(number, topic): Replica() for number in cluster.brokers for topic in topics}
        self._counts = counts
        self._salvaged: list[tuple[SimBroker, Path]] = []
        self._registries: dict[int, list[Any]] = {number: [] for number in cluster.brokers}
        """The metrics of each process that the broker has had."""

    def install(self) -> None:
        disk = self.cluster.disk
        pwrite, open_file, rename = disk.pwrite, disk.open, disk.rename

        def writing(fd: int, data: Any, position: int) -> int:
            directory, name = path_of_file(fd).split("/")[-2:]
            is_new = self.cluster.runtime.current.name != "main"  # a start writes old records again
            if name.endswith(".log") and directory in self.topics and is_new:
                self._judged(self._appending, self.topics[directory], bytes(data))
            done = pwrite(fd, data, position)
            if name.endswith(".log"):  # brokers compare its age with their clock
                os.utime(fd, ns=(self.cluster.runtime.now_ns + self.cluster.runtime.wall_offset_ns,) * 2)
            return done

        def opening(path: Any, *rest: Any, **named: Any) -> int:
            self._note_salvaged(path)
            return open_file(path, *rest, **named)

        def renaming(source: Any, target: Any) -> None:
            self._note_salvaged(target)
            if str(source).endswith(".log.cleaned"):
                self._note_horizons(Path(source))
            rename(source, target)

        disk.pwrite, disk.open, disk.rename = writing, opening, renaming

    def log(self, broker: SimBroker, topic: Topic) -> Any:
        manager = getattr(broker.server, "log_manager", None) if broker.up else None
        return manager and manager.get_log(topic.tp)

    def look(self) -> None:
        self._follow_high_watermarks()
        self._read_salvaged()

    def check_metrics(self) -> None:
        for broker in self.cluster.brokers.values():
            for name in _ALARMS:
                if self._count(broker, "kafka.log", "LogScrubber", name):
                    raise InvariantBroken(Invariant.NO_FALSE_ALARM, f"{broker.host} counts {name}")

    def _count(self, broker: SimBroker, *name: str) -> int:
        registries = self._registries[broker.id]
        if broker.server is not None and broker.server.metrics not in registries:
            registries.append(broker.server.metrics)
        return sum(each.meter(*name).count for each in registries)

    def _judged(self, check: Any, *arguments: Any) -> None:
        try:
            check(self.cluster.runtime.current.process.broker, *arguments)
        except Exception as error:
            self.cluster.runtime.fail(error)

    def _follow_high_watermarks(self) -> None:
        for (number, topic), replica in self.of.items():
            broker = self.cluster.brokers[number]
            log = self.log(broker, topic)
            if log is None:
                if broker.serving and replica.last is not None:  # it was reassigned
                    self.of[number, topic] = Replica()
                continue
            replica.reached = max(replica.reached, log.high_watermark)
            while topic.end < log.high_watermark:
                if topic.end not in replica.written:
                    what = f"{topic} on {broker.host} commits up to {log.high_watermark} without offset {topic.end}"
                    raise InvariantBroken(Invariant.HIGH_WATERMARK, what)
                topic.commit(replica.written[topic.end])

    def _appending(self, broker: SimBroker, topic: Topic, data: bytes) -> None:
        self.look()
        replica = self.of[broker.id, topic]
        for stored in iter_batches(data):
            key = stored.partition_leader_epoch, stored.base_offset
            if key not in topic.appended:
                topic.appended[key] = self._led(broker, topic, Batch.of(broker.id, stored))
            batch = topic.appended[key]
            if replica.last is not None and batch.base < replica.last.end:
                self._check_cut(broker, topic, batch)
            replica.written[batch.base] = replica.last = batch
            replica.was_away = self._was_away(broker, topic) and broker.id not in self.cluster.state_of(topic.tp).isr
            replica.appended_ms = self._wall_ms()
            if batch.is_below_min_isr and batch.leader == broker.id:
                replica.alone.append(batch)

    def _led(self, broker: SimBroker, topic: Topic, batch: Batch) -> Batch:
        if batch.base < topic.end and batch.epoch > next(reversed(topic.committed.values())).epoch:
            what = f"{broker.host} appends {batch} to {topic}, which is committed up to {topic.end}"
            raise InvariantBroken(Invariant.DURABILITY, what)
        batch.is_below_min_isr = broker.server.context.replica_manager.partitions.get(topic.tp).is_under_min_isr
        return batch

    def _check_cut(self, broker: SimBroker, topic: Topic, following: Batch) -> None:
        """The replica has been truncated, and goes on with `following`."""
        replica = self.of[broker.id, topic]
        self._counts["truncations"] += 1
        if following.base < replica.reached:
            if not self._may_copy_again(broker, topic):
                what = f"{broker.host} had {topic} committed up to {replica.reached}, and fetches {following} again"
                raise InvariantBroken(Invariant.NO_SECOND_COPY, what)
            self._counts["copies after a missed removal"] += 1
            replica.reached = following.base
        cut = [each for each in replica.alone if each.base >= following.base]
        replica.alone = [each for each in replica.alone if each.base < following.base]
        for batch in (each for each in cut if each.is_acknowledged and not topic.is_committed(each)):
            self._counts["acknowledged batches set aside"] += 1
            is_counted = self._count(broker, "kafka.server", "ReplicaManager", "RecordsSetAsidePerSec")
            if batch not in replica.set_aside or not is_counted:
                lacking = "count" if batch in replica.set_aside else "copy"
                what = f"{broker.host} cuts {batch} from {topic} without a {lacking}"
                raise InvariantBroken(Invariant.CUTS_SET_ASIDE, what)

    def _may_copy_again(self, broker: SimBroker, topic: Topic) -> bool:
        """It has missed a removal, or was away for long enough to miss one that its leader cannot rule out."""
        leader = self.of.get((self.cluster.state_of(topic.tp).leader, topic))
        is_unknown = topic.may_be_compacted and leader is not None and leader.has_had_other_release
        return (is_unknown and self._was_away(broker, topic)) or self._has_missed_removal(broker, topic)

    def _was_away(self, broker: SimBroker, topic: Topic) -> bool:
        replica, retention_ms = self.of[broker.id, topic], min(map(int, topic.settings["delete.retention.ms"]))
        return replica.was_away or 0 < replica.appended_ms <= self._wall_ms() - retention_ms

    def doubt(self, broker: SimBroker) -> None:
        """It was killed, or another release has run on its files. For all that it knows, they are from a backup."""
        for replica in (self.of[broker.id, topic] for topic in self.topics.values()):
            if replica.last is not None and replica.last.records:
                replica.appended_ms = min(replica.appended_ms, max(each.timestamp for each in replica.last.records))

    def _wall_ms(self) -> int:
        return (self.cluster.runtime.now_ns + self.cluster.runtime.wall_offset_ns) // 1_000_000

    def _has_missed_removal(self, broker: SimBroker, topic: Topic) -> bool:
        """Whether another replica has removed an expired tombstone or marker that this one had not committed."""
        reached, now_ms = self.of[broker.id, topic].reached, self._wall_ms()
        expired = {offset for offset, horizon_ms in topic.horizons if offset >= reached and horizon_ms <= now_ms}
        for other in self.cluster.brokers.values():
            if other is not broker and (log := self.log(other, topic)) is not None:
                batches = (batch for file in Path(log.directory).glob("*.log") for batch in _batches(file))
                kept = {record.offset for batch in batches for record in records_of(batch)}
                if any(each < log.log_end_offset for each in expired - kept):
                    return True
        return False

    def _note_horizons(self, cleaned: Path) -> None:
        topic = self.topics[cleaned.parent.name.partition(".")[0]]
        for batch in _batches(cleaned):
            if batch.delete_horizon_ms is not None:
                removable = (each for each in records_of(batch) if each.value is None or batch.is_control)
                topic.horizons.update((each.offset, batch.delete_horizon_ms) for each in removable)

    def _note_salvaged(self, path: Any) -> None:
        if str(path).endswith(".salvaged") and not Path(path).name.startswith("journal-"):  # it has no partition
            self._salvaged.append((self.cluster.runtime.current.process.broker, Path(path)))

    def _read_salvaged(self) -> None:
        while self._salvaged:
            broker, path = self._salvaged.pop()
            topic = self.topics[path.parent.name.partition(".")[0]]
            for stored in _batches(path):
                batch = topic.appended[stored.partition_leader_epoch, stored.base_offset]
                self.of[broker.id, topic].set_aside.add(batch)
                if topic.is_committed(batch) and not self._may_copy_again(broker, topic):
                    what = f"{broker.host} sets aside the committed {batch} of {topic}"
                    raise InvariantBroken(Invariant.NO_FALSE_ALARM, what)


def _batches(file: Path) -> Iterator[RecordBatch]:
    with suppress(LogError, FileNotFoundError):  # the zeros of a preallocated file
        yield from iter_batches(file.read_bytes())
