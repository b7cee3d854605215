"""The chaos of one test: which requests are hit, and what has happened. The brokers share it through a file."""

from __future__ import annotations

import contextlib
import json
import os
import zlib
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, Final

from odradek.dev._faults.kinds import FAMILIES, Family, Kind
from odradek.dev._faults.rules import CHAOS, RuleFile
from odradek.timer.chance import SeededChance

_MAX_SUBJECTS: Final = 32
"""Of each family, so that a test with many topics or groups does not take much longer."""


@dataclass
class Run:
    """Equal seeds and tests hit the same requests, counted for each topic, group or id in order of appearance."""

    seed: str
    test: str
    seen: dict[str, dict[str, int]] = field(default_factory=dict)
    """The number of requests, by family and subject."""
    fired: list[tuple[str, str, str]] = field(default_factory=list)
    """The name of the kind, what happened, and the advice."""
    topics: dict[str, list[str]] = field(default_factory=dict)
    """Those that each group with members reads."""
    pauses: dict[str, dict[str, Any]] = field(default_factory=dict)
    """By topic; see `odradek.dev._faults.chaos_gate`."""

    def draw(self, family: Family, subject: str) -> Kind | None:
        """Count a request, and return its fault."""
        seen = self.seen.setdefault(family.name, {})
        if subject not in seen and len(seen) >= _MAX_SUBJECTS:
            return None
        ordinal = seen.setdefault(subject, 0)
        seen[subject] += 1
        chance = SeededChance(_number(f"{self.seed} {self.test} {family.name} {list(seen).index(subject)}"))
        hit = [chance.choice(each) for each in family.stretches]
        if ordinal not in hit:
            return None
        turn = int(self.seed) if self.seed.isdecimal() and len(self.seed) < 100 else _number(self.seed)
        return family.kinds[(turn + _number(f"{self.test} {family.name}") + hit.index(ordinal)) % len(family.kinds)]

    def note(self, kind: Kind, subject: str) -> None:
        self.fired.append((kind.name, kind.event.format(subject), kind.advice))


def _number(text: str) -> int:
    return zlib.crc32(text.encode(errors="replace"))


class ChaosFile:
    """The run of the cluster in `directory`. Any thread of any process may use it. Methods raise OSError."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / "chaos.json"
        self._rules = RuleFile(directory)

    def begin(self, seed: str, test: str) -> None:
        with self._rules.locked() as armed:
            self._store(json.dumps(asdict(Run(seed, test))))
            os.pwrite(armed, b"\1", CHAOS)

    def end(self) -> dict[str, Any]:
        """What has fired, and for each family whether the test did what it needs."""
        with self._rules.locked() as armed:
            os.pwrite(armed, b"\0", CHAOS)
            run = Run(**json.loads(self._path.read_text()))
        return {"fired": run.fired, "chances": {each.name: each.name in run.seen for each in FAMILIES}}

    @contextlib.contextmanager
    def changing(self) -> Iterator[Run | None]:
        """Stores what the block does to the run. None if it has ended."""
        with self._rules.locked() as armed:
            if os.pread(armed, 1, CHAOS) == b"\0":
                yield None
                return
            before = self._path.read_text()
            run = Run(**json.loads(before))
            yield run
            if (after := json.dumps(vars(run))) != before:
                self._store(after)

    def _store(self, text: str) -> None:
        fresh = self._path.with_suffix(".new")
        fresh.write_text(text)
        fresh.replace(self._path)  # a test may kill a broker at any moment
