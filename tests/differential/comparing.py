"""Compares what the two brokers did with a sequence, and shrinks a sequence on which they differ."""

import hashlib
import json
import threading
from pathlib import Path
from typing import NamedTuple

from tests.differential import deliberate
from tests.differential.running import run
from tests.differential.sequences import Sequence

_FOLDER = Path(__file__).parent


class Difference(NamedTuple):
    """The first step at which the brokers differ, and what each did."""

    index: int
    ours: list
    kafka: list


class Outcome(NamedTuple):
    difference: Difference | None
    steps: int
    """How many were compared."""
    deliberate: list
    """The names of the deliberate differences that were met."""


def compare(sequence, ours, kafka):
    """Compare two transcripts up to a difference, or to a deliberate one after which the states differ."""
    met = []
    for index, (mine, theirs) in enumerate(zip(ours, kafka, strict=False)):
        if mine == theirs and not _is_unfinished(mine):
            continue
        rule = deliberate.find(sequence.steps[: index + 1], kafka[:index], mine, theirs)
        if rule is None:
            return Outcome(Difference(index, mine, theirs), index + 1, met)
        met.append(rule.name)
        if rule.diverges:
            return Outcome(None, index + 1, met)
    assert len(ours) == len(kafka) == len(sequence.steps)
    return Outcome(None, len(ours), met)


def _is_unfinished(seen):
    return bool(seen) and "unfinished" in seen[-1]


def report(sequence, difference):
    """The steps up to a difference, and the parts of the last one's results that differ."""
    lines = [f"  {name} {json.dumps(options)}" for name, options in sequence.steps[: difference.index + 1]]
    for who, seen, other in (("Odradek", *difference[1:]), ("Kafka", *difference[:0:-1])):
        lines += [f"{who}: {json.dumps(each)}" for each in seen if each not in other or "unfinished" in each]
    return "\n".join(lines)


def shrink(sequence, differs):
    """Drop ever smaller runs of steps for as long as `differs(sequence)` returns a difference at the same kind of step.

    Returns the short sequence and its difference.
    """
    difference = differs(sequence)
    if difference is None:
        return sequence, None
    steps = sequence.steps[: difference.index + 1]
    size = len(steps) // 2
    while size:
        for start in reversed(range(0, len(steps) - 1, size)):
            shorter = steps[:start] + steps[min(start + size, len(steps) - 1) :]
            found = differs(Sequence(sequence.theme, shorter)) if len(shorter) < len(steps) else None
            if found is not None and shorter[found.index][0] == steps[-1][0]:
                steps, difference = shorter[: found.index + 1], found
        size //= 2
    return Sequence(sequence.theme, steps), difference


class Reference:
    """Kafka's transcripts, cached in a directory. `start()` returns the broker, and is called at the first miss."""

    def __init__(self, start, cache):
        self._start, self._cache = start, cache
        self._broker, self._lock = None, threading.Lock()
        sources = [_FOLDER / f"{name}.py" for name in ("brokers", "running", "session")]
        self._code = b"".join(path.read_bytes() for path in [*sources, *sorted(_FOLDER.glob("steps/*.py"))])
        cache.mkdir(parents=True, exist_ok=True)

    def transcript(self, sequence):
        path = self._cache / f"{hashlib.sha256(self._code + json.dumps(sequence).encode()).hexdigest()[:32]}.json"
        if path.exists():
            return json.loads(path.read_text())
        with self._lock:
            self._broker = self._broker or self._start()
        transcript, _ = run(self._broker, sequence)
        if not _is_unfinished(transcript[-1]):
            partial = path.with_suffix(f".{threading.get_ident()}")
            partial.write_text(json.dumps(transcript))
            partial.replace(path)
        return transcript
