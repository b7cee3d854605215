"""The rows of a run, which are saved one by one, and their Markdown tables."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.matrix.report import table_line
from benchmarks.method.machine_load import LoadMeter
from benchmarks.method.rounds import log, told

Figures = dict[str, float | str]


class Results:
    """Figures by part, row and side. Rows that `file` already has stay until they are measured again."""

    def __init__(self, file: Path | None, only: str = "") -> None:
        self._file, self._only = file, only
        self._parts: dict[str, dict[str, dict[str, Figures]]] = {}
        self._windows: dict[tuple[str, str, str], list[Figures]] = {}
        self.failures: list[str] = []
        if file and file.exists():
            self._parts = json.loads(file.read_bytes())
        self._save()

    @contextmanager
    def guarded(self, what: str) -> Iterator[None]:
        """The run goes on after a failure in this block."""
        try:
            yield
        except Exception as error:
            self.failures.append(f"failed: {what}: {told(error)}")
            log(f"failed: {what}: {error!r}")

    def measure(self, part: str, row: str, side: str, work: Callable[[], Figures], attempts: int = 1) -> None:
        """Add a window to a row, whose figures are the medians of its windows in this run.

        The window is measured again while other work or a JVM's compilers disturb it, and the last attempt stays.
        """
        if self._only not in row:
            return
        windows = self._windows.setdefault((part, row, side), [])
        for _ in range(attempts):
            found: Figures = {"notes": "failed"}
            with self.guarded(f"{side}, {part}, {row}"), (meter := LoadMeter()).watching():
                found = work()
            found["other work %"] = 100 * meter.share
            self._parts.setdefault(part, {}).setdefault(row, {})[side] = _medians([*windows, found])
            self._save()
            log(f"{side}, {part}, {row}: " + "; ".join(f"{name} {_text(each)}" for name, each in found.items()))
            if not meter.is_busy and "compiling" not in str(found.get("notes")):
                break
        windows.append(found)

    def _save(self) -> None:
        if self._file:
            new = self._file.with_name(f"{self._file.name}.new")
            new.write_text(json.dumps(self._parts, indent=1))
            new.replace(self._file)

    def markdown(self) -> Iterator[str]:
        for part, rows in self._parts.items():
            lines = [(row, side, found) for row, sides in rows.items() for side, found in sides.items()]
            columns = sorted(dict.fromkeys(name for *_, found in lines for name in found), key="notes".__eq__)
            yield table_line(part, "side", *columns)
            yield table_line("---", "---", *("---" if name == "notes" else "--:" for name in columns))
            for row, side, found in lines:
                yield table_line(row, side, *(_text(found.get(name, "")) for name in columns))
            yield ""
        yield from self.failures


def _medians(windows: list[Figures]) -> Figures:
    """Each figure's middle value, where a text such as "> 3,000" is the highest. A note needs half of the windows."""
    found: Figures = {}
    for name in dict.fromkeys(name for each in windows for name in each):
        values = [each[name] for each in windows if name in each]
        if name == "notes":
            counts = Counter(note for each in values for note in str(each).split("; "))
            found[name] = "; ".join(note for note, count in counts.items() if note and 2 * count >= len(windows))
        else:
            found[name] = sorted(values, key=lambda each: (isinstance(each, str), each))[len(values) // 2]
    return found


def _text(value: float | str) -> str:
    if isinstance(value, str):
        return value
    return f"{value:.1f}" if isinstance(value, float) and value < 100 else f"{value:,.0f}"
