"""A process that cleans logs for one cleaner thread, so that compaction has a core and an interpreter of its own.

The two passes keep an interpreter busy, and in the broker would hold its lock against every request. What is large
stays in files. The process says how much it has read and written after every few hundred kilobytes and goes on when it
is told to, so that rate limit, cancelling and shutdown work as in a thread. It writes `.cleaned` files only: the broker
swaps them.

Once the broker is gone, it touches no file but those that it has open, at most until the end of a sync.
"""

from __future__ import annotations

import traceback
from collections.abc import Sequence
from typing import Any

from odradek.log.cleaner.passes import CleaningPasses, Progress, Replace
from odradek.log.cleaner.plan import CleaningPlan
from odradek.log.cleaner.survivors import CleanerStats
from odradek.log.errors import CorruptIndexError, CorruptRecordError, LogCleaningAbortedError, LogError, StorageError
from odradek.log.files.names import CLEANED_SUFFIX
from odradek.log.segments.segment import SegmentOffsetOverflowError, delete_segment_files
from odradek.platform.helper_link import Message
from odradek.platform.helper_process import Helper, HelperError, Parent, run_helper
from odradek.platform.processes import die

MIN_BYTES = 1 << 20
"""A cleaning that reads less is done by the thread itself: a process takes as long to start."""
_REPORT_BYTES = 256 << 10

_PROGRESS, _GROUP, _DONE, _FAILED = range(4)
_ERRORS = (CorruptIndexError, CorruptRecordError, OSError, SegmentOffsetOverflowError, StorageError)
"""Those that the broker tells apart. Any other comes back as a LogError."""


class CleaningProcess(Helper):
    """A helper process that runs the passes of cleanings.

    The first cleaning starts it. `close` ends it, and a cleaning after that starts another. It asks whether to go on
    after 300 ms worth of `rate`, in bytes a second, or sooner.
    """

    def __init__(self, rate: float = float("inf")) -> None:
        super().__init__("odradek.log.cleaner.process", "the cleaner process")
        self._report_bytes = max(1, int(min(_REPORT_BYTES, 0.3 * rate)))

    def run(self, plan: CleaningPlan, progress: Progress, replace: Replace) -> tuple[int, CleanerStats]:
        """Run `CleaningPasses.run` in the process. Raises HelperError too, with no `.cleaned` files left."""
        try:
            if self.pid is None:
                self.start()
            kind, content = self.ask(Message((plan, self._report_bytes))).value
            while kind in (_PROGRESS, _GROUP):
                try:
                    progress(content) if kind == _PROGRESS else replace(*content)
                except BaseException:
                    self.ask(Message(False))  # it responds once it has tidied up, or has failed to
                    raise
                kind, content = self.ask(Message(True)).value
        except HelperError:
            for segment in plan.segments:
                delete_segment_files(plan.directory, segment.base_offset, CLEANED_SUFFIX)
            raise
        if kind == _FAILED:
            raise _error(*content)
        end, stats = content
        return end, CleanerStats(**stats)


def _error(number: int | None, arguments: list[Any], trace: str) -> Exception:
    error = LogError(*arguments) if number is None else _ERRORS[number](*arguments)
    error.add_note(f"in the cleaner process:\n{trace}")
    return error


# In the process


def _described(error: Exception) -> tuple[int | None, Sequence[Any], str]:
    """Describe an exception as plain data, from which `_error` makes it again."""
    trace = "".join(traceback.format_exception(error))
    for number, kind in enumerate(_ERRORS):
        if isinstance(error, kind):
            return number, error.__reduce__()[1], trace  # unlike `args`, this has the file name of an OSError
    return None, [f"{type(error).__name__}: {error}"], trace


class _Cleaning:
    """The callbacks of one cleaning, which ask the broker whether to go on."""

    def __init__(self, broker: Parent, report_bytes: int) -> None:
        self._broker = broker
        self._report_bytes = report_bytes
        self._unreported = 0

    def progress(self, size: int) -> None:
        self._unreported += size
        if not size or self._unreported >= self._report_bytes:
            reported, self._unreported = self._unreported, 0
            self._ask(_PROGRESS, reported)

    def replace(self, base: int, bases: Sequence[int]) -> None:
        self._ask(_GROUP, (base, bases))

    def _ask(self, kind: int, content: object) -> None:
        try:
            self._broker.respond(Message((kind, content)))
            goes_on = self._broker.receive().value
        except OSError:
            die()  # the files may be another broker's by now, so nothing is tidied up
        if not goes_on:
            raise LogCleaningAbortedError("stopped by the broker")


def _serve(broker: Parent) -> None:
    while True:
        plan, report_bytes = broker.receive().value
        cleaning = _Cleaning(broker, report_bytes)
        try:
            passes = CleaningPasses(CleaningPlan.from_json(plan), cleaning.progress)
            outcome = Message((_DONE, passes.run(cleaning.replace)))
        except Exception as error:
            outcome = Message((_FAILED, _described(error)))
        broker.respond(outcome)


if __name__ == "__main__":
    run_helper(_serve)
