"""Groups and offsets from the log of a `__consumer_offsets` partition.

One pass keeps the last value of each key, undecoded; what a transaction wrote stands aside per producer until its
marker. Only what is left at the end is decoded, so a long log of commits of few keys costs little.
"""

from __future__ import annotations

import logging
from array import array
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import lru_cache
from itertools import count, islice
from typing import NamedTuple, cast

from odradek.broker.coordinators.coordinator_log import Batch
from odradek.broker.coordinators.groups.assignment.update import E, GroupChange
from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.classic.stored import decode_group_value
from odradek.broker.coordinators.groups.consumer import changes as consumer_changes
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.group import Group, GroupBase
from odradek.broker.coordinators.groups.group_offsets import CommittedOffset, GroupOffsets
from odradek.broker.coordinators.groups.metadata_manager import LoadedGroups
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.groups.records.topic_id_headers import RecentHeaders, decode_joined
from odradek.broker.coordinators.groups.share import changes as share_changes
from odradek.broker.coordinators.groups.share.group import ShareGroup
from odradek.broker.coordinators.stored_records import scans_of
from odradek.log.records.batch import CONTROL_MASK, TRANSACTIONAL_MASK
from odradek.log.records.record import ControlType, control_type_of
from odradek.log.records.scan.bulk import NO_KEY, NO_VALUE, Scan
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ProtocolError
from odradek.timer.clock import Clock
from odradek.timer.pacing import paced

logger = logging.getLogger("broker.coordinators.groups.loader")

Loaded = Iterator[tuple[int, Group]]
"""Groups, each with the offset of the record that says that it exists."""

# Keys by the version in front of them.
_OFFSET_KEY = keys.OFFSET.to_bytes(2, "big")
_OFFSET_KEYS = frozenset(version.to_bytes(2, "big") for version in keys.OFFSET_VERSIONS)
_RUN_SCANS = 128
"""About 32 MB of records."""
_control_type = lru_cache(maxsize=8)(control_type_of)

# Key and last value: offset (of offset keys that of the batch) and undecoded value (None: removed).
_Values = dict[bytes, tuple[int, bytes | None]]
# The offsets of the batch and of the record, and the value.
_Written = dict[bytes, tuple[int, int, bytes | None]]


class LiveRecord(NamedTuple):
    """The last record of a key, unless that is a tombstone."""

    offset: int
    key: bytes
    value: bytes


class StoredType(NamedTuple):
    """How one type of group is stored. `load` raises ProtocolError."""

    key_versions: Collection[int]
    load: Callable[[Iterable[LiveRecord], Clock], Loaded]


def _load_classic(records: Iterable[LiveRecord], clock: Clock) -> Loaded:
    for offset, key, value in records:
        yield offset, decode_group_value(keys.decode_classic_group(key), value, clock)


def _load_consumer(records: Iterable[LiveRecord], clock: Clock) -> Loaded:
    for offset, group in _replay(records, ConsumerGroup, consumer_changes.decode, keys.EPOCH):
        group.forget_strangers()
        yield offset, group


def _load_share(records: Iterable[LiveRecord], clock: Clock) -> Loaded:
    return _replay(records, ShareGroup, share_changes.decode, keys.SHARE_EPOCH)


def _replay(
    records: Iterable[LiveRecord],
    make: Callable[[str], E],
    decode: Callable[[int, str, bytes], GroupChange[E]],
    epoch_version: int,
) -> Iterator[tuple[int, E]]:
    """Build consumer or share groups from their records. Each comes with the offset of its epoch record.

    Records of a group without an epoch are the remains of one that was deleted.
    """
    epochs: dict[str, int] = {}
    made: dict[str, E] = {}
    for offset, key, value in records:
        version, group_id, second = keys.decode_consumer(key)
        if group_id not in made:
            made[group_id] = make(group_id)
        decode(version, second, value).apply(made[group_id])
        if version == epoch_version:
            epochs[group_id] = offset
    return ((offset, made[group_id]) for group_id, offset in epochs.items())


_STORED_TYPES = (
    StoredType(keys.CONSUMER_VERSIONS, _load_consumer),
    StoredType((keys.CLASSIC_GROUP,), _load_classic),
    StoredType(share_changes.KEY_VERSIONS, _load_share),
)


class _Run:
    """Consecutive records outside transactions, in columns. One that a later of them supersedes costs no tuple."""

    def __init__(self) -> None:
        self.last_index: dict[bytes, int] = {}
        self.bases, self.offsets = array("q"), array("q")
        self.values: list[bytes | None] = []

    def add(self, keys: list[bytes], found: Scan) -> None:
        self.last_index.update(zip(keys, count(len(self.values))))
        self.bases.frombytes(found.bases.cast("B"))
        self.offsets.frombytes(found.offsets.cast("B"))
        self.values += found.values


def _in_one_version(key: bytes) -> bytes:
    return _OFFSET_KEY + key[2:] if key < _OFFSET_KEY and key[:2] in _OFFSET_KEYS else key


class _Pass:
    def __init__(self) -> None:
        self._last: _Written = {}
        """Of the scans that `_headers` has. It supersedes `_earlier`, whose values are joined with their headers."""
        self._earlier: _Written = {}
        self._run = _Run()
        self._headers = RecentHeaders()
        self.open: dict[int, _Values] = {}
        self.records = 0
        self._unknown: set[int] = set()

    def take(self, found: Scan) -> None:
        if NO_KEY in found.kinds or NO_KEY | NO_VALUE in found.kinds:
            raise ProtocolError(f"the record at offset {found.offsets[found.keys.index(None)]} has no key")
        keys = cast("list[bytes]", found.keys)
        self.records += len(keys)
        if self._headers.scans >= _RUN_SCANS:
            self._join_headers()
        self._headers.add(found)
        if not found.has_transactions and not (self.open and NO_VALUE in found.kinds):
            self._run.add(keys, found)
            return
        self._end_run()
        columns = zip(found.bases, found.offsets, found.values, strict=True)
        records = zip(map(_in_one_version, keys), columns, strict=True)
        for index, attributes in enumerate(found.attributes):
            producer_id = found.producer_ids[index]
            for key, record in islice(records, found.starts[index + 1] - found.starts[index]):
                if attributes & CONTROL_MASK:
                    self._end_transaction(producer_id, found.keys[found.starts[index]])
                    continue
                if record[2] is None:
                    # A tombstone also removes what open transactions wrote before it.
                    for written in self.open.values():
                        written.pop(key, None)
                if attributes & TRANSACTIONAL_MASK and key.startswith(_OFFSET_KEY):
                    self.open.setdefault(producer_id, {})[key] = (record[0], record[2])
                else:
                    self._last[key] = record

    def _end_run(self) -> None:
        run, self._run, last = self._run, _Run(), self._last
        for stored_key, index in paced(run.last_index.items()):
            key, offset = _in_one_version(stored_key), run.offsets[index]
            if key not in last or last[key][1] <= offset:  # the run may have it in two versions
                last[key] = (run.bases[index], offset, run.values[index])

    def _join_headers(self) -> None:
        self._end_run()
        joined, self._headers = self._headers.joined, RecentHeaders()
        for key, (batch_offset, offset, value) in paced(self._last.items()):
            with_id = joined(batch_offset, key, value) if key.startswith(_OFFSET_KEY) else value
            self._earlier[key] = batch_offset, offset, with_id
        self._last = {}
        for written in self.open.values():
            for key, (batch_offset, value) in written.items():
                written[key] = batch_offset, joined(batch_offset, key, value)

    def _end_transaction(self, producer_id: int, marker_key: bytes | None) -> None:
        self.records -= 1
        written = self.open.pop(producer_id, {})
        if _control_type(marker_key) is ControlType.COMMIT:
            for key, (offset, value) in written.items():
                current = self._last.get(key) or self._earlier.get(key)
                if current is None or current[0] < offset:
                    self._last[key] = (offset, offset, value)

    def by_type(self) -> tuple[_Values, list[_Values]]:
        """The offsets, and the records of each of `_STORED_TYPES`."""
        self._join_headers()
        offsets: _Values = {}
        groups: list[_Values] = [{} for _ in _STORED_TYPES]
        by_prefix = {
            version.to_bytes(2, "big"): found
            for stored, found in zip(_STORED_TYPES, groups, strict=True)
            for version in stored.key_versions
        }
        for key, (batch_offset, offset, value) in paced(self._earlier.items()):
            if (prefix := key[:2]) == _OFFSET_KEY:
                offsets[key] = (batch_offset, value)
            elif prefix in by_prefix:
                by_prefix[prefix][key] = (offset, value)
            else:
                self._skip(key)
        return offsets, groups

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
    for scan in scans_of(batches):
        found.take(scan)
    committed, groups = found.by_type()
    result = LoadedGroups(_groups(groups, clock), found.records)
    fill = _Filler(result.groups, clock)
    for offsets, partition, commit in fill.decoded(committed):
        offsets.committed[partition] = commit
    for producer_id, of_producer in found.open.items():
        for offsets, partition, commit in fill.decoded(of_producer):
            offsets.pending_txn.setdefault(producer_id, {})[partition] = commit
    return result


def _groups(found: list[_Values], clock: Clock) -> dict[str, Group]:
    """Build the groups of all types from their records, by group id.

    If a group changed its type and the tombstones of what it was did not reach the log, the later one counts.
    """
    latest: dict[str, tuple[int, Group]] = {}
    for stored, of_type in zip(_STORED_TYPES, found, strict=True):
        records = (
            LiveRecord(offset, key, value) for key, (offset, value) in paced(of_type.items()) if value is not None
        )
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
        for key, (batch_offset, value) in paced(found.items()):
            if value is None:
                continue
            encoded_group, encoded_partition = keys.split_offset(key)
            offsets = self._offsets.get(encoded_group)
            if offsets is None:
                offsets = self._offsets_of(key, encoded_group)
            partition = self._partitions.get(encoded_partition)
            if partition is None:
                partition = self._partitions[encoded_partition] = keys.decode_partition(encoded_partition)
            yield offsets, partition, CommittedOffset(batch_offset, decode_joined(value))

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
