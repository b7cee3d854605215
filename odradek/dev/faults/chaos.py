"""The chaos of one test: which requests are hit, and what has happened. The brokers share it through a file."""

from __future__ import annotations

import contextlib
import json
import logging
import zlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final, NamedTuple

from odradek.dev.faults.kinds import BY_EVENT, DEFAULT, DELIVERY_FAILED, FAMILIES, Family, Kind, is_all_spared, names_in
from odradek.dev.faults.rules import CHAOS, DRAWN, UNUSED, RuleFile
from odradek.platform.chance import SeededChance
from odradek.platform.files import fs

logger = logging.getLogger("dev.faults.chaos")

_MAX_SUBJECTS: Final = 32
"""Of each family, so that a test with many topics or groups does not take much longer."""


class Shot(NamedTuple):
    """A fault and its request, in terms that also hold in another run of the test, whose topics have other names."""

    family: str
    subject_number: int
    ordinal: int
    """The number of the family's requests for this subject that come before it."""
    event: str

    @property
    def kind(self) -> Kind:
        return BY_EVENT[self.event]


@dataclass
class Run:
    """Holds the state of one test's run under chaos.

    Equal seeds and tests hit the same requests, counted for each topic, group or id in order of appearance.
    """

    seed: str
    test: str
    chosen: list[str] = field(default_factory=lambda: [DEFAULT])
    spared: list[str] = field(default_factory=list)
    spared_clients: list[str] = field(default_factory=list)
    shots: list[Shot] | None = None
    """In a rerun, these take the place of the seed's faults."""
    seen: dict[str, dict[str, int]] = field(default_factory=dict)
    """The number of requests, by family and subject."""
    fired: list[dict[str, Any]] = field(default_factory=list)
    topics: dict[str, list[str]] = field(default_factory=dict)
    """Those that each group with members reads."""
    pauses: dict[str, dict[str, Any]] = field(default_factory=dict)
    """By topic; see `odradek.dev.faults.streams`."""
    handovers: dict[str, int] = field(default_factory=dict)
    """By group: the time by which it must have its partition back."""

    def spares(self, client_id: str | None) -> bool:
        return any(client_id == each or fnmatchcase(client_id or "", each) for each in self.spared_clients)

    def draw(self, family: Family, subject: str) -> Kind | None:
        """Count a request, and return its fault."""
        seen = self.seen.setdefault(family.name, {})
        if subject not in seen and len(seen) >= _MAX_SUBJECTS:
            return None
        seen[subject] = seen.get(subject, 0) + 1
        place = _, number, ordinal = self._place(family, subject)
        if self.shots is not None:
            return next((each.kind for each in map(Shot._make, self.shots) if each[:3] == place), None)
        chance = SeededChance(_number(f"{self.seed} {self.test} {family.name} {number}"))
        hit = [chance.choice(each) for each in family.stretches]
        if ordinal not in hit:
            return None
        turn = int(self.seed) if self.seed.isdecimal() and len(self.seed) < 100 else _number(self.seed)
        turns = family.turns(self.chosen)
        kind = turns[(turn + _number(f"{self.test} {family.name}") + hit.index(ordinal)) % len(turns)]
        # The retry of a stored write must not fail for good: a correct application would send its records again.
        previous = [each["event"] for each in self.fired if tuple(each["place"]) == (family.name, number, ordinal - 1)]
        return None if kind is DELIVERY_FAILED and any(BY_EVENT[each].rule.applied for each in previous) else kind

    def unless_spared(self, kind: Kind | None) -> Kind | None:
        """The kind, or the part of it that includes no spared kind."""
        if kind is None:
            return None
        milder = self.unless_spared(kind.milder)
        return milder if milder != kind.milder or kind.name in names_in(self.spared) else kind

    def note(self, family: Family, kind: Kind, subject: str, api: str, client_id: str | None) -> int:
        """Record that the subject's latest request was hit. Returns its index in `fired`."""
        self.fired.append(
            {"place": self._place(family, subject), "subject": subject, "api": api, "client_id": client_id}
        )
        self.describe(-1, kind)
        return len(self.fired) - 1

    def describe(self, index: int, kind: Kind) -> None:
        """Set the kind of a fault that has fired. That of a pause changes when its rebalance begins."""
        self.fired[index] |= {"event": kind.event, "cause": kind.cause, "advice": kind.advice}
        logger.info("chaos: %s", kind.event.format(self.fired[index]["subject"]))

    def _place(self, family: Family, subject: str) -> tuple[str, int, int]:
        seen = self.seen[family.name]
        return family.name, list(seen).index(subject), seen[subject] - 1


def _idle() -> Run:
    """The run while chaos is off. It draws nothing, and holds the state of injected events."""
    return Run("", "", shots=[])


def _number(text: str) -> int:
    return zlib.crc32(text.encode(errors="replace"))


class ChaosFile:
    """The run of the cluster in `directory`. Any thread of any process may use it. Methods raise OSError."""

    def __init__(self, directory: Path) -> None:
        self._rules = RuleFile(directory)
        self._path = self._rules.run_file

    def begin(self, run: Run) -> None:
        with self._rules.locked() as armed:
            self._replace(run)
            fs.pwrite(armed, b"\1", UNUSED)
            fs.pwrite(armed, bytes([not is_all_spared(run.chosen, run.spared)]), CHAOS)

    def end(self) -> dict[str, Any]:
        """Return what has fired, whether any request came, and for each family whether the test did what it needs."""
        with self._rules.locked() as armed:
            fs.pwrite(armed, b"\0", CHAOS)
            run = self._replace(_idle())
            has_requests = fs.pread(armed, 1, UNUSED) == b"\0"
            fs.pwrite(armed, b"\0", UNUSED)
        chances = {each.name: each.name in run.seen for each in FAMILIES}
        return {"fired": run.fired, "has_requests": has_requests, "chances": chances}

    @contextlib.contextmanager
    def changing(self) -> Iterator[Run]:
        """Stores what the block does to the run."""
        with self._rules.locked():
            before = self._read()
            run = Run(**json.loads(before))
            yield run
            if (after := json.dumps(vars(run))) != before:
                self._store(after)

    def _replace(self, run: Run) -> Run:
        """Returns the previous run. The events of injected rules go on."""
        previous = Run(**json.loads(self._read()))
        run.pauses = {topic: each for topic, each in previous.pauses.items() if each["rule"] != DRAWN}
        self._store(json.dumps(vars(run)))
        return previous

    def _read(self) -> str:
        return self._path.read_text() if self._path.exists() else json.dumps(vars(_idle()))

    def _store(self, text: str) -> None:
        fresh = self._path.with_suffix(".new")
        fresh.write_text(text)
        fresh.replace(self._path)  # a test may kill a broker at any moment
