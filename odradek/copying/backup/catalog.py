"""The catalog of a backup, which lists its complete runs. Only a conditional write changes it.

A writer takes the next number in it, and names every object that it writes after that number. Once another writer has
taken a number, the first can change the catalog no more. So no object is overwritten, whatever the clocks say.
"""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field, replace
from itertools import islice

from odradek.client.errors import CommandError
from odradek.client.times import time_text
from odradek.copying.backup.runs import RECORDS, SavedRun, SavedTopic
from odradek.copying.selection import Selection
from odradek.log.records.batch import Buffer
from odradek.log.records.checksum import crc32c
from odradek.log.remote.store.interface import Conflict, Damaged, NotFound, Store, StoreError
from odradek.platform.chance import Chance
from odradek.timer.clock import Clock, pause
from odradek.timer.worker import Worker

FORMAT = 2
"""Format 1 lacks only fields that have defaults."""
CATALOG = "backup.json"
_BEAT_MS = 1_500
"""How often a writer shows that it is alive."""
_SILENCE_MS = 4 * _BEAT_MS
_RUNS, _UNFINISHED = "runs/", "unfinished/"
_NUMBERED = re.compile(rf"(?:{RECORDS}|{_RUNS}|{_UNFINISHED})(\d{{6,}})[-.].*(?:log|json)")
_DELETED_AT_ONCE = 1_000


@dataclass(frozen=True)
class RunEntry:
    """A complete run. `checksum` is that of its description."""

    number: int
    created_ms: int
    cluster_id: str
    topics: int
    size: int
    added: int
    checksum: int = 0
    failures: dict[str, str] = field(default_factory=dict)
    """The topics that the run lacks, with the reasons."""
    lacks: list[str] = field(default_factory=list)
    """What else could not be read."""
    selected: list[str] | None = None
    """The entries of `--topic`, or None if the selection was not recorded."""
    excluded: list[str] = field(default_factory=list)
    is_restored: bool = False
    """Whether its cluster was restored from the runs of another."""
    losses: dict[str, int] = field(default_factory=dict)
    """The topics that have lost records which this run has, each with the time at which `--keep` found that."""
    only: list[str] | None = None
    """The topics that are left, once `--keep` has deleted the rest of the run."""

    @property
    def is_whole(self) -> bool:
        return not self.failures and not self.lacks and self.only is None

    @property
    def selection(self) -> Selection | None:
        return None if self.selected is None else Selection(frozenset(self.selected), frozenset(self.excluded))

    @property
    def time(self) -> str:
        return time_text(self.created_ms)

    @property
    def missing(self) -> list[str]:
        """All that keeps it from being whole."""
        topics = [f"topic {name}: {reason}" for name, reason in sorted(self.failures.items())]
        return topics + self.lacks + ["its other topics, which --keep has deleted"] * (self.only is not None)


@dataclass(frozen=True)
class Catalog:
    runs: tuple[RunEntry, ...] = ()
    number: int = 0
    """The highest that a writer has taken."""
    beat: str = ""
    """Random, and new with each sign of life of the writer. Empty if there is none."""
    unfinished: tuple[int, int] | None = None
    """The number and the checksum of the progress that the next run goes on from, unless that is the last run."""

    def to_bytes(self) -> bytes:
        return json.dumps({"format": FORMAT, **asdict(self)}, indent=1).encode()

    def entry(self, number: int | None) -> RunEntry:
        """The run with this number, or else the last. Raises CommandError."""
        if not self.runs:
            raise CommandError("the backup has no complete run; run `odradek backup create` again to finish one")
        for each in reversed(self.runs):
            if number in (None, each.number):
                return each
        raise CommandError(f"the backup has no run {number}; `odradek backup list` shows its runs")


def read_catalog(store: Store) -> tuple[Catalog, str]:
    """The catalog and its version. Raises `NotFound`, and `Damaged` also for a later format."""
    data, version = store.get(CATALOG)
    try:
        fields = json.loads(data)
        if (number := fields.pop("format")) not in range(1, FORMAT + 1):
            raise Damaged(
                f"the backup in {store} has format {number}, and this release reads {FORMAT}; upgrade Odradek"
            )
        runs = tuple(RunEntry(**each) for each in fields.pop("runs"))
        unfinished = fields.pop("unfinished")
        return Catalog(runs, unfinished=unfinished and tuple(unfinished), **fields), version
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise Damaged(f"{CATALOG} in {store} is damaged, or is not the catalog of a backup: {error!r}") from None


def read_run(store: Store, entry: RunEntry) -> SavedRun:
    """The topics that are left of a run, with all else that it has. Raises `StoreError`."""
    run = _read(store, _run_key(entry.number), entry.checksum)
    return run if entry.only is None else replace(run, topics={name: run.topics[name] for name in entry.only})


def readable_runs(store: Store, entries: Iterable[RunEntry]) -> Iterator[tuple[RunEntry, SavedRun]]:
    """Yield these runs, except those whose descriptions are lost. Raises `StoreError` if the store does not work."""
    for entry in entries:
        try:
            run = read_run(store, entry)
        except (NotFound, Damaged):
            continue
        yield entry, run


def described_runs(store: Store, entries: Iterable[RunEntry]) -> list[RunEntry]:
    """Return those runs whose descriptions exist, without reading them. Raises `StoreError`."""
    keys = set(store.keys(_RUNS))
    return [each for each in entries if _run_key(each.number) in keys]


def check_object(store: Store, key: str, data: Buffer, checksum: int) -> None:
    """Raise `Damaged` unless the content of an object has this CRC-32C."""
    if crc32c(data) != checksum:
        raise Damaged(f"{key} in {store} is damaged: its checksum is wrong")


def _read(store: Store, key: str, checksum: int) -> SavedRun:
    check_object(store, key, data := store.get(key).data, checksum)
    return SavedRun.from_bytes(data)


def _run_key(number: int) -> str:
    return f"{_RUNS}{number:06d}.json"


def _unfinished_key(number: int, checksum: int) -> str:
    return f"{_UNFINISHED}{number:06d}-{checksum:08x}.json"


class CatalogWriter:
    """The one run that may change a backup. `beat` may come from another thread.

    The methods raise `StoreError`, and CommandError if another run is at work.
    """

    def __init__(self, store: Store, clock: Clock, chance: Chance) -> None:
        """Take the next number. After a writer that was killed, this waits a few seconds for its signs of life."""
        self._store = store
        self._chance = chance
        self._lock = threading.Lock()
        self._version: str | None = None
        self._unsure: list[Catalog] = []
        """Writes that have failed, and yet may have happened."""
        self._derived: list[int] = []
        try:
            self.catalog, self._version = read_catalog(store)
        except NotFound:
            if any(store.keys(_RUNS)):
                raise Damaged(
                    f"{store} has runs of a backup, but has lost {CATALOG}; back up to another location"
                ) from None
            self.catalog = Catalog()
        if self.catalog.beat:
            pause(clock, _SILENCE_MS)
            if read_catalog(store)[1] != self._version:  # a store that ignores conditional writes would not tell
                raise self._occupied()
        self.number = self.catalog.number + 1
        self._change(replace(self.catalog, number=self.number))

    def beat(self) -> int:
        """Show that the run is alive, and return when to do so again. A failure shows at the next change."""
        with suppress(StoreError, CommandError), self._lock:
            if self.catalog.beat:
                self._write(replace(self.catalog, beat=self._new_beat()))
        return _BEAT_MS

    def release(self) -> None:
        with self._lock:
            self._write(replace(self.catalog, beat=""))

    def latest(self, names: Iterable[str]) -> SavedRun:
        """What a run of these topics goes on from: an interrupted run, or else the last of each selection."""
        found, wanted = dict[str, SavedTopic](), set(names)
        if (unfinished := self.catalog.unfinished) is not None:
            with suppress(NotFound, Damaged):
                found = _read(self._store, _unfinished_key(*unfinished), unfinished[1]).topics
        last = {each.selection: each for each in self.catalog.runs if each.only is None}.values()
        entries = sorted(last, key=lambda each: -each.number)
        for _, run in readable_runs(self._store, (each for each in entries if not wanted <= found.keys())):
            found = run.topics | found
        return SavedRun({name: found[name] for name in wanted & found.keys()})

    def save_progress(self, run: SavedRun) -> None:
        """Let a later run go on from these files."""
        data = run.to_bytes()
        unfinished = self.number, crc32c(data)
        if unfinished != self.catalog.unfinished:
            self._store.put(_unfinished_key(*unfinished), data)
            self._change(replace(self.catalog, unfinished=unfinished))

    def commit(self, run: SavedRun, entry: RunEntry) -> RunEntry:
        """Store the run, read it back, and list it. The progress stays only for topics that have failed."""
        self._derived = sorted({self.number, *(it.number for it in self.catalog.runs)} & set(self._find_derived(run)))
        self._store.put(_run_key(self.number), data := replace(run, derived=self._derived).to_bytes())
        entry = replace(entry, checksum=crc32c(data))
        try:
            read_run(self._store, entry).declaration()
        except CommandError as error:
            entry = replace(entry, lacks=[*entry.lacks, f"a description that can be restored: {error}"])
        runs = (*self.catalog.runs, entry)
        self._change(replace(self.catalog, runs=runs, unfinished=self.catalog.unfinished if entry.failures else None))
        return entry

    def _find_derived(self, run: SavedRun) -> Iterator[int]:
        """Compare each run's files with those of the one before, back to a run that lists the derived ones."""
        number = self.number
        for entry, earlier in readable_runs(self._store, reversed(self.catalog.runs)):
            added = set(run.files()).difference(earlier.files())
            if entry.number + 1 == number and all(file.folder.startswith(f"{number:06d}-") for _, file in added):
                yield number
            if earlier.derived is not None:
                yield from earlier.derived
                return
            number, run = entry.number, earlier

    def keep_only(self, runs: Sequence[RunEntry]) -> None:
        """List only these runs, and delete all objects that none needs. Call it only after a `commit` without failures.

        A later writer needs only what the catalog has listed since, and objects with its own number. A derived run is
        not read while the run before it stays. It keeps all files with its number instead.
        """
        self._change(replace(self.catalog, runs=tuple(runs)))
        needed = {_run_key(entry.number) for entry in runs}
        uncut = {each.number for each in described_runs(self._store, runs) if each.only is None} - {self.number}
        unread = {number for number in self._derived if {number - 1, number} <= uncut}
        for entry in (each for each in runs if each.number not in unread):
            try:
                needed.update(file.key(partition) for partition, file in read_run(self._store, entry).files())
            except (NotFound, Damaged) as error:
                raise CommandError(
                    f"--keep has deleted no file, because it cannot tell which ones run {entry.number} needs: {error}; "
                    "put its description back, or begin a new backup in another location"
                ) from None
        unneeded = (
            key
            for prefix in (_RUNS, _UNFINISHED, RECORDS)
            for key in self._store.keys(prefix)
            if key not in needed and (match := _NUMBERED.fullmatch(key))
            if (number := int(match[1])) <= self.number and number not in unread
        )
        while keys := list(islice(unneeded, _DELETED_AT_ONCE)):
            self._store.delete(keys)

    def _occupied(self) -> CommandError:
        return CommandError(f"another run is writing to {self._store}; wait until it has ended")

    def _new_beat(self) -> str:
        return self._chance.randbytes(8).hex()

    def _change(self, catalog: Catalog) -> None:
        before = self.catalog.unfinished
        with self._lock:
            self._write(replace(catalog, beat=self._new_beat()))
        if before is not None and before != catalog.unfinished:
            self._store.delete([_unfinished_key(*before)])

    def _write(self, catalog: Catalog) -> None:
        self._unsure.append(catalog)
        try:
            self._version = self._store.replace(CATALOG, catalog.to_bytes(), self._version)
        except Conflict:
            found, version = read_catalog(self._store)
            if found not in self._unsure:
                raise self._occupied() from None
            self._version = version if found == catalog else self._store.replace(CATALOG, catalog.to_bytes(), version)
        self.catalog, self._unsure = catalog, []


@contextmanager
def writing(store: Store, clock: Clock, chance: Chance) -> Iterator[CatalogWriter]:
    """A writer that shows its signs of life until the block ends."""
    writer = CatalogWriter(store, clock, chance)
    beats = Worker("backup-beats", writer.beat, clock)
    beats.start()
    try:
        yield writer
    finally:
        beats.stop()
        with suppress(StoreError, CommandError):
            writer.release()
