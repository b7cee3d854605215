"""Compares what the two brokers did with a sequence, and shrinks a sequence on which they differ."""

import hashlib
import json
import threading
from pathlib import Path
from typing import NamedTuple

from tests.differential import deliberate
from tests.differential.running import run
from tests.differential.sequences import Sequence

WORKERS = 8
"""Sequences that run on a broker at the same time."""

_FOLDER = Path(__file__).parent


class Delta(NamedTuple):
    """One value that differs. None stands for a field at its default."""

    path: str
    ours: object
    kafka: object


class Difference(NamedTuple):
    """The first step at which the brokers differ."""

    index: int
    deltas: list


class Outcome(NamedTuple):
    difference: Difference | None
    steps: int
    """How many were compared."""
    deliberate: set
    """The names of the deliberate differences that were met."""


def compare(sequence, ours, kafka):
    """Compare two transcripts up to a difference, or to a deliberate one after which the states differ."""
    met, scenes, our_state, kafka_state = set(), [], {}, {}
    for index, (step, mine, theirs) in enumerate(zip(sequence.steps, ours, kafka, strict=False)):
        if "unfinished" in mine or "unfinished" in theirs:
            stuck = Delta("unfinished", mine.get("unfinished"), theirs.get("unfinished"))
            return Outcome(Difference(index, [stuck]), index + 1, met)
        our_state, kafka_state = our_state | mine, kafka_state | theirs
        scenes.append(deliberate.Scene(*step, our_state, kafka_state))
        deltas = list(_deltas("", our_state, kafka_state))
        if deltas and (name := deliberate.divergence(scenes)):
            return Outcome(None, index + 1, met | {name})
        names = [deliberate.explanation(scenes, delta) for delta in deltas]
        if None in names:
            unexplained = [delta for delta, name in zip(deltas, names, strict=True) if name is None]
            return Outcome(Difference(index, unexplained), index + 1, met)
        met.update(names)
    assert len(ours) == len(kafka) == len(sequence.steps)
    return Outcome(None, len(ours), met)


def _deltas(path, ours, kafka):
    if isinstance(ours, dict) and isinstance(kafka, dict):
        for key in ours | kafka:
            yield from _deltas(f"{path}.{key}".lstrip("."), ours.get(key), kafka.get(key))
    elif isinstance(ours, list) and isinstance(kafka, list) and len(ours) == len(kafka):
        for mine, theirs in zip(ours, kafka, strict=True):
            yield from _deltas(path, mine, theirs)
    elif ours != kafka:
        yield Delta(path, ours, kafka)


def report(sequence, difference):
    """The steps up to a difference, and the values that differ after the last."""
    lines = [f"  {name} {json.dumps(options)}" for name, options in sequence.steps[: difference.index + 1]]
    for path, ours, kafka in difference.deltas:
        lines += [path, f"  Odradek: {json.dumps(ours)}", f"  Kafka:   {json.dumps(kafka)}"]
    return "\n".join(lines)


def shrink(sequence, difference, differs):
    """Drop ever smaller runs of steps for as long as `differs(sequence)` returns a difference at the same kind of step.

    Returns the short sequence and its difference.
    """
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
        if "unfinished" not in transcript[-1]:
            partial = path.with_suffix(f".{threading.get_ident()}")
            partial.write_text(json.dumps(transcript))
            partial.replace(path)
        return transcript
