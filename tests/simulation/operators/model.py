"""What a partition must hold. Healthy disks and clean elections lose nothing committed, so it has one history."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import decode_config, decode_topic
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import Record, iter_records
from odradek.log.topic_partition import TopicPartition
from tests.simulation.real.brokers import Cluster

ACKS_HEADER = "acks"


@dataclass(eq=False)
class Batch:
    """As its leader appended it."""

    leader: int
    epoch: int
    base: int
    end: int
    is_marker: bool
    is_visible: bool
    """To a `read_committed` consumer: it is in no transaction, or in one that its producer has decided to commit."""
    records: list[Record]
    is_below_min_isr: bool = False
    is_acknowledged: bool = False

    @classmethod
    def of(cls, leader: int, batch: RecordBatch) -> Batch:
        place = batch.partition_leader_epoch, batch.base_offset, batch.next_offset
        return cls(leader, *place, batch.is_control, not batch.is_transactional, records_of(batch))

    def __repr__(self) -> str:
        return f"offsets {self.base}-{self.end - 1} of epoch {self.epoch}"

    @property
    def waits_for_followers(self) -> bool:
        return self.is_marker or (ACKS_HEADER, b"-1") in self.records[0].headers


def records_of(batch: RecordBatch) -> list[Record]:
    return list(iter_records(RecordBatch(bytes(batch.view))))


@dataclass(eq=False)
class Topic:
    """Each topic has one partition."""

    cluster: Cluster
    tp: TopicPartition
    appended: dict[tuple[int, int], Batch] = field(default_factory=dict)
    """By leader epoch and base offset."""
    committed: dict[int, Batch] = field(default_factory=dict)
    """By base offset, in order."""
    end: int = 0
    """Of the committed batches."""
    deleted_below: int = 0
    """The highest offset of any DeleteRecords request."""
    settings: dict[str, set[str]] = field(default_factory=dict)
    """Every value that a config was ever asked to have: a broker may apply it late."""
    horizons: set[tuple[int, int]] = field(default_factory=set)
    """The offset of a tombstone or marker, and the time after which a cleaner has marked it for removal."""

    def __str__(self) -> str:
        return str(self.tp)

    @property
    def replicas(self) -> tuple[int, ...]:
        node = self.cluster.zookeeper.nodes[paths.topic(self.tp.topic)]
        return decode_topic(self.tp.topic, node.data).assignment[0].replicas

    @property
    def config(self) -> dict[str, str]:
        return decode_config(self.cluster.zookeeper.nodes[f"/config/topics/{self.tp.topic}"].data)

    def will_have(self, config: dict[str, str]) -> None:
        for name, value in config.items():
            self.settings.setdefault(name, set()).add(value)

    def commit(self, batch: Batch) -> None:
        self.committed[batch.base], self.end = batch, batch.end

    def is_committed(self, batch: Batch) -> bool:
        return self.committed.get(batch.base) is batch

    def visible(self) -> Iterator[Record]:
        return (record for batch in self.committed.values() if batch.is_visible for record in batch.records)

    @property
    def may_be_compacted(self) -> bool:
        return any("compact" in each for each in self.settings["cleanup.policy"])

    def may_expire(self, record: Record, now_ms: int) -> bool:
        """Whether the log start offset may pass it."""
        if record.offset < self.deleted_below:
            return True
        ages = [int(each) for each in self.settings["retention.ms"] if each != "-1"]
        is_over = self.settings["retention.bytes"] != {"-1"} or any(now_ms - record.timestamp > each for each in ages)
        return is_over and any("delete" in each for each in self.settings["cleanup.policy"])
