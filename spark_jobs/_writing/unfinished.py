"""The driver's record of a sink's writes that Spark has neither committed nor aborted.

Spark creates a stream's writer in one process for the tasks, and again in another for `commit` and `abort`. It tells
neither which query it serves. So the token of each write (see `claims`) is the name of an empty file on the driver.
"""

from __future__ import annotations

import contextlib
import glob
import hashlib
import os
import uuid
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

RECORD_OPTION = "odradek.internal.unfinished.writes"
"""The option by which a patched writer gives one run its own `Unfinished.stem`."""


def new_token() -> str:
    """Identifies one run of a write or micro-batch."""
    return uuid.uuid4().hex


@dataclass(frozen=True, slots=True)
class Unfinished:
    """Files that cannot be written or read are left out, so that no write fails for them."""

    stem: str | None
    """The path of the files without their tokens. None outside Spark."""
    is_exclusive: bool = True
    """Whether no other running query can have the same stem."""

    @classmethod
    def of(cls, options: Mapping[str, str], columns: str) -> Unfinished:
        """For a sink with these lower-cased options, in a process that Spark has started on the driver."""
        if RECORD_OPTION in options:
            return cls(options[RECORD_OPTION])
        directory = os.environ.get("SPARK_LOCAL_DIRS", "").partition(",")[0]
        name = hashlib.sha256(ascii((sorted(options.items()), columns)).encode()).hexdigest()
        # An application stops the running query of a checkpoint before it starts another.
        return cls(f"{directory}/odradek-write-{name}" if directory else None, "checkpointlocation" in options)

    def add(self, token: str) -> None:
        if self.stem is not None:
            with contextlib.suppress(OSError):
                Path(f"{self.stem}.{token}").touch()

    def remove(self, tokens: Iterable[str]) -> None:
        for token in tokens if self.stem is not None else ():
            with contextlib.suppress(OSError):
                Path(f"{self.stem}.{token}").unlink()

    def tokens(self) -> set[str]:
        """Those that belong to the query which asks, if it has an unfinished write."""
        found = self.all_tokens()
        return found if self.is_exclusive or len(found) == 1 else set()

    def all_tokens(self) -> set[str]:
        files = [] if self.stem is None else glob.glob(f"{glob.escape(self.stem)}.*")
        return {each.rpartition(".")[2] for each in files}
