"""What a failed test's report shows of a server's log: its warnings and errors, and its last other lines."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

_LEVEL = re.compile(r'\[[^]]*\] ([A-Z]+) |\{"time": "[^"]*", "level": "([A-Z]+)"')
_RANKS = {"WARNING": 1, "ERROR": 2, "CRITICAL": 2}
_CRASH = _RANKS["ERROR"]
_INTERNAL = re.compile("__consumer_offsets|__transaction_state|__share_group_state")
_ROUTINE_LINES = 12
_PROBLEM_LINES = 36
"""Both are for all logs of a report together, so that it fits two screens with pytest's own part."""
_TRACE_LINES = 6
_MAX_KINDS = 1_000
_WIDTH = 400


@dataclass
class _Entry:
    """A line of the log, with the end of its stack trace."""

    place: int
    rank: int
    line: str
    trace: deque[str]
    repeats: int = 0

    def shown(self) -> list[str]:
        first, *trace = (each if len(each) <= _WIDTH else f"{each[:_WIDTH]}..." for each in (self.line, *self.trace))
        return [f"{first} [and {self.repeats} more like it]" if self.repeats else first, *trace]


def excerpt(lines: Iterable[str], logs: int) -> list[str]:
    """The lines for one of so many `logs`, in their order. Where problems are too many, errors and later ones win."""
    routine: deque[_Entry] = deque(maxlen=max(1, _ROUTINE_LINES // logs))
    problems: dict[str, _Entry] = {}
    for entry in _entries(lines):
        if entry.rank:
            kind = re.sub(r"\d+", "", "".join((entry.line, *entry.trace)))
            if (earlier := problems.pop(kind, None)) is not None:
                entry.repeats = earlier.repeats + 1
            problems[kind] = entry
            if len(problems) > _MAX_KINDS:
                del problems[min(problems, key=lambda each: problems[each].rank)]
        elif not _INTERNAL.search(entry.line):
            routine.append(entry)
    chosen, room = list(routine), max(1, _PROBLEM_LINES // logs)
    ranked = sorted(problems.values(), key=lambda each: (each.rank, each.place))
    while ranked and room > 0:
        chosen.append(ranked.pop())
        room -= len(chosen[-1].shown())
    shown = [line for each in sorted(chosen, key=lambda each: each.place) for line in each.shown()]
    omitted = sum(1 + each.repeats for each in ranked)
    return [f"[further warnings and errors: {omitted}]", *shown] if omitted else shown


def _entries(lines: Iterable[str]) -> Iterator[_Entry]:
    """Split the lines of a log into ranked entries.

    Text without a level is a stack trace after a problem. Elsewhere it is the output of a crash, or of a plugin.
    """
    entry: _Entry | None = None
    for place, text in enumerate(lines):
        line, level = text.rstrip(), _LEVEL.match(text)
        if level is None and entry is not None and entry.rank:
            entry.trace.append(line)
            continue
        if entry is not None:
            yield entry
        rank = _CRASH if level is None else _RANKS.get(level[1] or level[2], 0)
        entry = _Entry(place, rank, line, deque(maxlen=_TRACE_LINES))
    if entry is not None:
        yield entry
