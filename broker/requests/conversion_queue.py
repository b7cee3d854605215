"""Where answers for old consumers wait until their records are converted, so that no thread of the data path does.

A worker takes one answer after the other and has a process convert its records, range by range; then it gives the
answer. Until its turn an answer is a few ranges of log files, without a byte in memory. While a process can't be had,
the worker converts by itself. At the bound a job is refused, and its client gets an answer without those records, for
which it asks again: whoever has the answer may be a producer's thread or a listener's, and conversion takes seconds.

Old producers have a second queue of this kind (`broker/requests/produce/conversion.py`).
"""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable
from typing import NamedTuple, TypeVar

from odradek.broker.requests.parking import NO_DEADLINE_MS, Cause, Parking, Tests, Wait
from odradek.log.config import LogConfig
from odradek.log.partition.conversion_process import MAX_FILES, ConversionProcess
from odradek.log.partition.down_conversion import Convert, Converted, Source, convert_here
from odradek.log.records.append_types import UpConverted
from odradek.log.records.batch import Buffer
from odradek.log.records.old_formats import iter_entries
from odradek.network.server.requests.request import Request
from odradek.platform.helper_process import HelperError
from odradek.timer.backoff import Backoff
from odradek.timer.clock import Clock
from odradek.timer.worker import Worker, Workers

logger = logging.getLogger("broker.requests.conversion_queue")

MAX_WAITING = 100
"""Answers. A client waits for one before it asks for the next, so this is about how many old consumers there may be."""
SMALL_BYTES = 4096
"""So much without compression is converted by the worker: a few records take less than the way to the process."""
IDLE_MS = 180_000
BACKOFF_MS = Backoff(1_000, 60_000)
STOP_MS = 5_000

T = TypeVar("T")
Job = Callable[[Convert], None]
"""Gives an answer, once its records are converted by the function that it is given."""
Failed = Callable[[Exception], None]
"""Called with what the job has raised."""
RunConversion = Callable[[Job, Failed], bool]
"""Has a job done, now or later, by this thread or another; False if there is no room for it: it won't be done."""


def run_at_once(job: Job, failed: Failed) -> bool:
    """Run a conversion job on this thread, for a broker without a process for conversions."""
    try:
        job(convert_here)
    except Exception as error:
        logger.exception("message format conversion for an old client failed")
        failed(error)
    return True


class Conversion(NamedTuple):
    """A request's wait for a conversion job.

    A request is parked while the job runs, and is then dispatched again. If the job fails, its connection closes.
    """

    parking: Parking
    run: RunConversion
    job: Job

    def park(self, request: Request) -> None:
        ends: list[Callable[[], None]] = []

        def finish(end: Callable[[], None]) -> None:
            ends.append(end)
            self.parking.wake(request)

        def work(convert: Convert) -> None:
            self.job(convert)
            finish(request.dispatch_again)

        def outcome(request: Request, lasting: Tests) -> None:
            (ends[0] if ends else request.dispatch_again)()

        wait = Wait(self.parking, Cause.CONVERSION, {request: lambda: bool(ends)}, NO_DEADLINE_MS, outcome)
        if self.parking.park(request, wait) and not self.run(work, lambda _: finish(request.close_connection)):
            finish(request.dispatch_again)


class ConversionQueue:
    """Runs conversion jobs one at a time, with a thread and a process of its own.

    `run` is called by any thread. Thread and process begin with the first job; the process ends when there has been
    none for some minutes.
    """

    def __init__(
        self,
        clock: Clock,
        workers: Workers | None = None,
        limit: int = MAX_WAITING,
        name: str = "down-conversion",
        max_files: int = MAX_FILES,
    ) -> None:
        self._clock = clock
        self._limit = limit
        self._lock = threading.Lock()
        self._jobs: deque[tuple[Job, Failed]] = deque()
        self._stopped = False
        self._process = ConversionProcess(max_files)  # the worker's; others ask for its pid and interrupt it
        # Of the worker's thread from here on.
        self._used_ms = 0.0
        self._backoff_ms = 0
        self._not_before_ms = 0.0
        # Of all threads again.
        self._worker = Worker(name, self.step, clock, interrupt=self._process.interrupt, workers=workers)

    @property
    def pid(self) -> int | None:
        """The id of the conversion process, if it runs."""
        return self._process.pid

    def run(self, job: Job, failed: Failed) -> bool:
        """Have `job` done by the worker; False at the bound and after `shutdown`: it is not taken."""
        with self._lock:
            if self._stopped or len(self._jobs) >= self._limit:
                return False
            self._jobs.append((job, failed))
            if not self._worker.is_started:
                self._worker.start()
        self._worker.wake()
        return True

    def wait(self, parking: Parking, request: Request, job: Job) -> Conversion | None:
        """A wait that parks the request while `job` runs; None if there is no room.

        If the room is gone by the time of `park`, the request returns without the job.
        """
        has_room = not self._stopped and len(self._jobs) < self._limit and parking.has_room(request, Cause.CONVERSION)
        return Conversion(parking, self.run, job) if has_room else None

    def shutdown(self) -> None:
        """End thread and process. What still waits is dropped: by now nobody is connected."""
        with self._lock:
            self._stopped = True
            self._jobs.clear()
        self._worker.stop(STOP_MS)
        self._process.close()

    # ---- the worker

    def step(self) -> float | None:
        """One job. Returns 0 if there was one, else when the idle process is due to end."""
        try:
            job, failed = self._jobs.popleft()
        except IndexError:
            return self._idle()
        try:
            job(self._convert)
        except Exception as error:
            if not self._worker.is_stopping:
                logger.exception("message format conversion for an old client failed")
            failed(error)
        self._used_ms = self._clock.monotonic_ms()
        return 0

    def _idle(self) -> float | None:
        if self._process.pid is None:
            return None
        left = self._used_ms + IDLE_MS - self._clock.monotonic_ms()
        if left > 0:
            return left
        self._process.close()
        return None

    def _convert(self, source: Source, magic: int, first_offset: int) -> Converted | None:
        if source.size <= SMALL_BYTES and not any(entry.is_compressed for entry in iter_entries(source.read())):
            return convert_here(source, magic, first_offset)
        return self._by_process(
            lambda: self._process.convert(source, magic, first_offset),
            lambda: convert_here(source, magic, first_offset),
        )

    def up_convert(self, sent: Buffer, config: LogConfig) -> UpConverted | None:
        """Convert an old producer's messages to one batch, within a job of this queue.

        None leaves that to their append.
        """
        return self._by_process(lambda: self._process.up_convert(sent, config, self._clock.wall_ms()), lambda: None)

    def _by_process(self, work: Callable[[], T], otherwise: Callable[[], T]) -> T:
        if self._clock.monotonic_ms() >= self._not_before_ms:
            try:
                converted = work()
            except HelperError as error:
                if self._worker.is_stopping:
                    raise
                self._died(error)
            else:
                self._backoff_ms = 0
                return converted
        return otherwise()

    def _died(self, error: HelperError) -> None:
        if not self._backoff_ms:
            logger.warning("%s; converting in the broker process until a new conversion process is available", error)
        self._backoff_ms = BACKOFF_MS.following(self._backoff_ms)
        self._not_before_ms = self._clock.monotonic_ms() + self._backoff_ms
