"""The driver's record of a sink's writes that Spark has neither committed nor aborted.

Spark creates a stream's writer in one process for the tasks, and again in another for `commit` and `abort`. It tells
neither which query it serves. So the token of each write (see `claims`) is the name of an empty file on the driver.
"""

from __future__ import annotations

import contextlib
import glob
import os
import uuid
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from odradek.spark_jobs.workers.scratch import scratch_file

RECORD_OPTION = "odradek.internal.unfinished.writes"
"""The option by which a patched writer gives one run its own `Unfinished.stem`."""
ENDED_OPTION = "odradek.internal.program.ended"
"""The option by which it names the file `Unfinished.ended`."""


class ProgramEndedError(Exception):
    """A write was about to start after its program had ended.

    The JVM outlives its program for a moment, and nobody would abort a write that began then.
    """


def new_token() -> str:
    """Identifies one run of a write or micro-batch."""
    return uuid.uuid4().hex


@dataclass(frozen=True, slots=True)
class Unfinished:
    """The tokens of a sink's unfinished writes, as one file each.

    Files that cannot be written or read are left out, so that no write fails for them.
    """

    stem: str | None
    """The path of the files without their tokens. None outside Spark."""
    is_exclusive: bool = True
    """Whether no other running query can have the same stem."""
    ended: str = ""
    """The path of a file that the program creates when it ends, before it reads the tokens."""

    @classmethod
    def of(cls, options: Mapping[str, str], columns: str) -> Unfinished:
        """Return the record of a sink with these lower-cased options, in a process of Spark on the driver."""
        if RECORD_OPTION in options:
            return cls(options[RECORD_OPTION], ended=options.get(ENDED_OPTION, ""))
        stem = scratch_file("write", sorted(options.items()), columns)
        # An application stops the running query of a checkpoint before it starts another.
        return cls(None if stem is None else str(stem), "checkpointlocation" in options)

    def add(self, token: str) -> None:
        """Record a write as unfinished. Raises ProgramEndedError if the program may have missed the token."""
        if self.stem is not None:
            with contextlib.suppress(OSError):
                Path(f"{self.stem}.{token}").touch()
        if os.path.exists(self.ended):
            raise ProgramEndedError("the program has ended, so it starts no further write")

    def remove(self, tokens: Iterable[str]) -> None:
        for token in tokens if self.stem is not None else ():
            with contextlib.suppress(OSError):
                Path(f"{self.stem}.{token}").unlink()

    def tokens(self) -> set[str]:
        """Return the tokens that belong to the query which asks, if it has an unfinished write."""
        found = self.all_tokens()
        return found if self.is_exclusive or len(found) == 1 else set()

    def all_tokens(self) -> set[str]:
        files = [] if self.stem is None else glob.glob(f"{glob.escape(self.stem)}.*")
        return {each.rpartition(".")[2] for each in files}
