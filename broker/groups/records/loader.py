"""Groups and offsets from the log of a `__consumer_offsets` partition.

One pass keeps the last value of each key, undecoded; what a transaction wrote stands aside per producer until its
marker. Only what is left at the end is decoded, so a long log of commits of few keys costs little.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from dataclasses import dataclass, field

from odradek.broker.coordinator.coordinator_log import Batch
from odradek.broker.groups.base import Group, GroupBase
from odradek.broker.groups.classic.group import ClassicGroup
from odradek.broker.groups.offsets.group_offsets import CommittedOffset, GroupOffsets
from odradek.broker.groups.records import keys, values
from odradek.broker.groups.records.group_types import STORED_TYPES, LiveRecord
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import ControlType, control_type_of, iter_records
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ProtocolError
from odradek.timer.clock import Clock

logger = logging.getLogger("broker.groups.records.loader")

# Keys by the version in front of them.
_OFFSET_KEY = keys.OFFSET.to_bytes(2, "big")
_OFFSET_KEYS = frozenset(version.to_bytes(2, "big") for version in keys.OFFSET_VERSIONS)


@dataclass(slots=True)
class LoadedGroups:
    """What a partition holds: all its groups, and how many records were read."""

    groups: dict[str, Group] = field(default_factory=dict)
    records: int = 0


# Key and last value: offset (of offset keys that of the batch) and undecoded value (None: removed).
_Values = dict[bytes, tuple[int, bytes | None]]


class _Pass:
    def __init__(self) -> None:
        self.offsets: _Values = {}
        self.groups: list[_Values] = [{} for _ in STORED_TYPES]
        self._groups_by_prefix = {
            version.to_bytes(2, "big"): found
            for stored, found in zip(STORED_TYPES, self.groups, strict=True)
            for version in stored.key_versions
        }
        self.open: dict[int, _Values] = {}
        self.records = 0
        self._unknown: set[int] = set()

    def take(self, batch: Batch) -> None:
        if isinstance(batch, RecordBatch):
            if batch.is_control:
                self._end_transaction(batch)
                return
            offsets = self.open.setdefault(batch.producer_id, {}) if batch.is_transactional else self.offsets
        else:
            offsets = self.offsets
        base_offset = batch.base_offset
        for record in iter_records(batch):
            key = record.key
            if key is None:
                raise ProtocolError(f"the record at offset {record.offset} has no key")
            self.records += 1
            prefix = key[:2]
            if prefix in _OFFSET_KEYS:
                key = _OFFSET_KEY + key[2:]
                if record.value is None:
                    # A tombstone also removes what open transactions wrote before it.
                    for written in self.open.values():
                        written.pop(key, None)
                offsets[key] = (base_offset, record.value)
            elif prefix in self._groups_by_prefix:
                self._groups_by_prefix[prefix][key] = (record.offset, record.value)
            else:
                self._skip(key)

    def _end_transaction(self, batch: RecordBatch) -> None:
        for record in iter_records(batch):
            written = self.open.pop(batch.producer_id, {})
            if control_type_of(record.key) is ControlType.COMMIT:
                for key, (offset, value) in written.items():
                    current = self.offsets.get(key)
                    if current is None or current[0] < offset:
                        self.offsets[key] = (offset, value)

    def _skip(self, key: bytes) -> None:
        version = keys.version_of(key)
        if version < 0:
            raise ProtocolError(f"invalid record key version {version}")
        if version not in self._unknown:
            self._unknown.add(version)
            logger.warning("skipping records with unknown key version %d", version)


def load(batches: Iterable[Batch], clock: Clock) -> LoadedGroups:
    """The groups at the end of `batches`.

    Groups with members are Stable, others Empty; offsets without a group make an Empty group of generation 0.
    Offsets of transactions without a marker stay pending. Raises ProtocolError for records that break the format,
    and whatever reading the batches raises.
    """
    found = _Pass()
    for batch in batches:
        found.take(batch)
    result = LoadedGroups(_groups(found.groups, clock), found.records)
    fill = _Filler(result.groups, clock)
    for offsets, partition, commit in fill.decoded(found.offsets):
        offsets.committed[partition] = commit
    for producer_id, of_producer in found.open.items():
        for offsets, partition, commit in fill.decoded(of_producer):
            offsets.pending_txn.setdefault(producer_id, {})[partition] = commit
    return result


def _groups(found: list[_Values], clock: Clock) -> dict[str, Group]:
    """If a group changed its type and the tombstones of what it was did not reach the log, the later one counts."""
    latest: dict[str, tuple[int, Group]] = {}
    for stored, of_type in zip(STORED_TYPES, found, strict=True):
        records = (LiveRecord(offset, key, value) for key, (offset, value) in of_type.items() if value is not None)
        for loaded in stored.load(records, clock):
            other = latest.setdefault(loaded[1].group_id, loaded)
            if other is not loaded:
                older, newer = (other, loaded) if other[0] < loaded[0] else (loaded, other)
                newer[1].supersede(older[1])
                latest[newer[1].group_id] = newer
    return {group_id: group for group_id, (_, group) in latest.items()}


class _Filler:
    """Decodes what is left. Groups share topics, and keys of a group lie together, so both are decoded once."""

    def __init__(self, groups: dict[str, Group], clock: Clock) -> None:
        self._groups = groups
        self._clock = clock
        self._offsets: dict[bytes, GroupOffsets] = {}
        self._partitions: dict[bytes, TopicPartition] = {}

    def decoded(self, found: _Values) -> Iterable[tuple[GroupOffsets, TopicPartition, CommittedOffset]]:
        for key, (batch_offset, value) in found.items():
            if value is None:
                continue
            encoded_group, encoded_partition = keys.split_offset(key)
            offsets = self._offsets.get(encoded_group)
            if offsets is None:
                offsets = self._offsets_of(key, encoded_group)
            partition = self._partitions.get(encoded_partition)
            if partition is None:
                partition = self._partitions[encoded_partition] = keys.decode_partition(encoded_partition)
            yield offsets, partition, CommittedOffset(batch_offset, values.decode_offset_value(value))

    def _offsets_of(self, key: bytes, encoded_group: bytes) -> GroupOffsets:
        group_id, _ = keys.decode_offset(key)
        group = self._groups.get(group_id)
        if group is None:
            simple = group = self._groups[group_id] = ClassicGroup(group_id, self._clock)
            simple.current_state_timestamp = None
        # Offsets under the id of a share group are the remains of a deleted group.
        offsets = group.offsets if isinstance(group, GroupBase) else GroupOffsets(group_id)
        self._offsets[encoded_group] = offsets
        return offsets
