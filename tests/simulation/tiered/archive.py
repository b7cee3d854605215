"""The model of the recoveries: the uploaded records that no operator has asked to delete."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from odradek.log.records.record import iter_records
from odradek.log.remote.manifest import Manifest
from odradek.log.remote.manifest_format import load, load_displaced
from odradek.log.remote.reader import Reader
from odradek.log.remote.store.interface import Damaged, NotFound
from odradek.log.remote.store.layout import Place
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.runtime import Task
from tests.support.batches import iter_batches
from tests.support.memory_store import MemoryStore

Record = tuple[int, bytes]
"""An offset and a value. No value is produced twice."""


def records_in(data: Any) -> list[Record]:
    """Without their padding. A marker has the value `marker`."""
    return [
        (record.offset, b"marker" if batch.is_control else bytes(record.value).rstrip())
        for batch in iter_batches(memoryview(bytes(data or b"")))
        for record in iter_records(batch)
    ]


class Archive:
    """Observes the store. It reads the objects themselves, whatever a manifest or an intent says."""

    may_cut = False

    def __init__(self, objects: dict[str, bytes]) -> None:
        self.objects = objects
        self.store = MemoryStore(objects)
        self.place: Place | None = None
        self.owed: set[Record] = set()
        self.released: set[bytes] = set()
        """Values that DeleteRecords, a short retention or the disabling of tiering allows to go."""
        self.on_disk_only: set[Record] = set()
        """Their object has vanished, and the leader has yet to delete its local copy."""
        self.strangers: set[str] = set()
        """Keys that no broker has written."""
        self._parts: dict[str, list[Record]] = {}

    def requested(self, task: Task, operation: str, key: str) -> Callable[[], None]:
        if operation == "delete":
            return self.check_objects
        is_commit = operation == "replace" and self.place is not None and key == self.place.manifest_key
        return self._committed if is_commit else lambda: None

    @property
    def manifest(self) -> Manifest | None:
        """None also for an earlier one whose pages are gone."""
        with suppress(Damaged):
            loaded = load(self.store, self.place)
            return None if loaded is None else loaded.manifest
        return None

    def release(self, values: Iterable[bytes]) -> None:
        self.released.update(value.rstrip() for value in values)
        self.owed = {each for each in self.owed if each[1] not in self.released}

    def _committed(self) -> None:
        manifest = self.manifest
        prefixes = tuple(self.place.key(segment.name) for segment in manifest.segments)
        listed = self.in_objects(key for key in self.objects if key.startswith(prefixes))
        self.owed |= {
            (offset, value)
            for offset, value in listed
            if offset >= manifest.log_start_offset and value not in self.released and value != b"marker"
        }

    def in_objects(self, keys: Iterable[str]) -> set[Record]:
        parts = [key for key in keys if key.endswith(".log") and key not in self.strangers]
        for key in parts:
            if key not in self._parts:
                self._parts[key] = records_in(self.objects[key])
        return {record for key in parts for record in self._parts[key]}

    def check_objects(self) -> None:
        if lost := self.owed - self.on_disk_only - self.in_objects(self.objects):
            raise InvariantBroken(Invariant.UPLOADS_SURVIVE, f"no object has {sorted(lost)[:3]} any more")
        if gone := self.strangers - self.objects.keys():
            raise InvariantBroken(Invariant.UNEXPLAINED_STAYS, f"{min(gone)} has been deleted")

    def check_restorable(self) -> None:
        """As a restore reads them: through the manifest, or the lists of displaced segments."""
        reader, found = Reader(self.store), set()
        for manifest in filter(None, (self.manifest, *load_displaced(self.store, self.place).values())):
            parts = (part for segment in manifest.segments for part in reader.parts(self.place, segment))
            try:
                found |= {each for part in parts for each in records_in(part) if each[0] >= manifest.log_start_offset}
            except NotFound as error:
                raise InvariantBroken(Invariant.UPLOADS_SURVIVE, f"a listed segment is gone: {error}") from None
        if lost := self.owed - found:
            raise InvariantBroken(Invariant.UPLOADS_SURVIVE, f"{sorted(lost)[:3]} cannot be restored")

    def check_read(self, offset: int, records: list[Record], may_differ: bool) -> None:
        """The response to a fetch at `offset`. It `may_differ` where a leader could not help reusing offsets."""
        returned = dict(records)
        for at, value in sorted(self.owed):
            if not offset <= at <= records[-1][0] or returned.get(at) == value:
                continue
            if at not in returned:
                raise InvariantBroken(Invariant.NO_SILENT_SKIP, f"a fetch at {offset} skips offset {at}")
            if not may_differ:
                raise InvariantBroken(Invariant.OFFSETS_NOT_REUSED, f"offset {at} was {value}, and is {returned[at]}")
