"""What a broker notes about a log while it runs."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from odradek.log.segments.salvage import committed_in


@dataclass(slots=True)
class CatchUp:
    """A follower's way to its leader's high watermark. It outlasts a change of leader."""

    until: int
    """That high watermark, as last told."""
    is_copy: bool
    """The log was empty when it began."""
    is_stale: bool = False
    """The log has not been written to for as long as tombstones are retained."""
    asked_epoch: int = -1
    """The leader epoch in which the leader was asked what it has removed."""
    unknown_below: int = 0
    """From its answer."""


@dataclass(slots=True)
class LogNotes:
    """What a broker has noted about a log in this run. Lock-free: each note is replaced as a whole."""

    as_loaded: tuple[int, int, int] | None = None
    """Its end offset, size and fingerprint before retention and the cleaner began; until they have been compared."""
    catch_up: CatchUp | None = None
    has_history_mark: bool = False
    """Whether the directory has the file of `log/recovery/history_mark.py`."""
    has_set_aside: bool = False
    """Whether the directory may have `.salvaged` files."""
    awaits_return: bool = False
    """Whether some of those have yet to be compared with the log, which may get their records back."""
    committed_aside: int = 0
    """The committed offsets in those files when they were last listed."""

    def count_set_aside(self, names: Collection[str]) -> None:
        """Count the committed records in all the log's `.salvaged` files, by their names.

        Hold the log's `files_lock`.
        """
        self.has_set_aside = self.has_set_aside or bool(names)
        self.committed_aside = sum(map(committed_in, names))
