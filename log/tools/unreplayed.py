"""Finds the partition directories whose last records only a journal has, for those who read them without a broker."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from odradek.log.journal.layout import JOURNAL_FILE, read_journal
from odradek.log.journal.link import read_link
from odradek.log.recovery.journal_replay import is_in_segment, plan_replay


class Unreplayed(NamedTuple):
    directory: Path
    is_certain: bool
    """False if the journal cannot be asked, as beside a copy of the partition directory alone."""

    @property
    def message(self) -> str:
        if self.is_certain:
            return (
                f"lacks acknowledged records that only {JOURNAL_FILE} has after a loss of power; start and stop its "
                "broker first"
            )
        return (
            f"was not stopped cleanly, and its log directory's {JOURNAL_FILE} is missing or unreadable; after a loss "
            "of power it may lack its last records"
        )


def find_unreplayed(directories: Iterable[Path]) -> Iterator[Unreplayed]:
    """Yield those of the partition directories that a replay would extend, or might. Raises `OSError`.

    A running broker's are complete, and so are those of one that was only killed.
    """
    by_parent: defaultdict[Path, list[str]] = defaultdict(list)
    for directory in directories:
        if (link := read_link(str(directory))) is not None and link.is_open:
            by_parent[directory.absolute().parent].append(str(directory))
    for parent, linked in by_parent.items():
        try:
            content = read_journal(str(parent))
        except OSError:
            content = None
        plan = plan_replay(linked, content if content and content.head else None)
        yield from (Unreplayed(Path(each), is_certain=False) for each in plan.of_other_journals)
        for log in plan.linked:
            # A running broker may have cut the log meanwhile.
            if not is_in_segment(log.directory, log.pieces) and read_link(log.directory) == log.link:
                yield Unreplayed(Path(log.directory), is_certain=True)
