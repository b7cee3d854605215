"""Where expired tasks run: never on the thread that moves the clock."""

from __future__ import annotations

import logging
import queue
import sys
import threading
from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

from odradek.timer.clock import SystemClock
from odradek.timer.worker import Worker, Workers

logger = logging.getLogger("timer.executor")

MAX_SPARES: Final = 32
"""Of one pool or event loop."""

Work = Callable[[], None]


class Executor(Protocol):
    """Runs work that is submitted to it."""

    def submit(self, work: Work, /) -> None:
        """Accept `work`; after shutdown it is dropped. Never raises what the work raises."""
        ...

    def shutdown(self, timeout_ms: float) -> bool:
        """Take no more work, let accepted work finish for at most `timeout_ms`; returns whether it did."""
        ...


class Spares:
    """Spare threads for a pool whose own are all stuck.

    The pool counts the work that its threads take in `taken`. Lock-free: any change of it is progress.
    """

    __slots__ = ("_seen", "count", "taken")

    def __init__(self) -> None:
        self.taken = 0
        self.count = 0
        self._seen: int | None = None

    def needed(self, size: int, *, is_dragging: bool, has_waiting: bool) -> int:
        """How many a pool of `size` should have now: it doubles whenever work has waited from one check to the next."""
        seen, self._seen = self._seen, self.taken if has_waiting and is_dragging else None
        if not is_dragging:
            return 0
        return min(2 * self.count + size, MAX_SPARES) if has_waiting and seen == self.taken else self.count


class ThreadExecutor:
    """Up to `threads` daemon threads, started when work first needs them, that run work in order of arrival.

    With one thread (the default) work never overlaps. What work raises is logged and goes no further. The queue's bound
    is its users': a timer submits no task twice, so there is never more than one entry a live task. Each piece of work
    is a step of one of `workers`.
    """

    def __init__(self, name: str, threads: int = 1, workers: Workers | None = None) -> None:
        if threads < 1:
            raise ValueError(f"an executor requires at least one thread, not {threads}")
        self._name = name
        self._limit = threads
        self._workers = workers
        self._lock = threading.Lock()
        self._threads: list[Worker] = []
        self._made = 0
        self._ending = 0
        self._unfinished = 0
        self._closed = False
        self._spares = Spares()
        self._places: set[object] = set()
        self._queue: queue.SimpleQueue[Work | None] = queue.SimpleQueue()

    def allow_spares(self) -> None:
        """Let spare threads join those that are stuck. Only for an executor whose work need not run in order."""
        if self._workers is not None:
            self._workers.crews[self] = self._relieve

    def submit(self, work: Work, /) -> None:
        with self._lock:
            if self._closed:
                return
            self._unfinished += 1
            if len(self._threads) - self._ending < min(self._unfinished, self._limit + self._spares.count):
                self._start_thread()
            self._queue.put(work)

    def resize(self, threads: int) -> None:
        """Change the number of threads: more are started when work needs them, fewer end when they are free. Raises
        ValueError for less than one."""
        if threads < 1:
            raise ValueError(f"an executor requires at least one thread, not {threads}")
        with self._lock:
            self._limit = threads
            self._adjust()

    @property
    def is_closed(self) -> bool:
        return self._closed

    def _relieve(self, is_dragging: bool) -> None:
        spares = self._spares
        has_waiting = is_dragging and not self._queue.empty()
        needed = spares.needed(self._limit, is_dragging=is_dragging, has_waiting=has_waiting)
        earlier, self._places = self._places, self._places_now() if has_waiting else set()
        # Long work is not stuck, and more threads for it would take the interpreter from those that serve requests.
        if needed == spares.count or len(self._places - earlier) >= self._limit:
            return
        with self._lock:
            spares.count = needed
            self._adjust()

    def _places_now(self) -> set[object]:
        """Each thread with the instruction that it is at."""
        ids = {thread.thread_id for thread in self._threads[:]}
        return {(id_, frame.f_code, frame.f_lasti) for id_, frame in sys._current_frames().items() if id_ in ids}

    def _adjust(self) -> None:
        if self._closed:
            return
        threads = self._limit + self._spares.count
        for _ in range(len(self._threads) - self._ending - threads):
            self._ending += 1
            self._queue.put(None)
        while len(self._threads) - self._ending < min(self._unfinished, threads):
            self._start_thread()

    def shutdown(self, timeout_ms: float) -> bool:
        if self._workers is not None:
            self._workers.crews.pop(self, None)
        with self._lock:
            if not self._closed:
                self._closed = True
                for _ in self._threads:
                    self._queue.put(None)
        others = [thread for thread in self._threads if not thread.is_current]
        ended = [thread.join(timeout_ms / len(others)) for thread in others]
        return all(ended)

    def _start_thread(self) -> None:
        name = self._name if self._limit == 1 else f"{self._name}-{self._made}"
        self._made += 1
        # It waits for work and never for time, so it needs no clock but the machine's.
        thread = Worker(name, lambda: self._step(thread), SystemClock(), workers=self._workers)
        self._threads.append(thread)
        thread.start()

    def _step(self, thread: Worker) -> float:
        """Wait for a piece of work and run it."""
        work = self._queue.get()
        if work is None:
            thread.request_stop()
            with self._lock:
                if not self._closed:
                    self._ending -= 1
                    self._threads.remove(thread)
            return 0
        self._spares.taken += 1
        run_logged(work, self._name)
        # Hold no reference while idle: a finished task may own a whole response.
        del work
        with self._lock:
            self._unfinished -= 1
        return 0


class InlineExecutor:
    """Runs work at once on the caller's thread: for tests and the simulation, where one thread does everything.

    Work submitted by work runs after it, not inside it.
    """

    def __init__(self) -> None:
        self._pending: deque[Work] = deque()
        self._running = False

    def submit(self, work: Work, /) -> None:
        self._pending.append(work)
        if self._running:
            return
        self._running = True
        try:
            while self._pending:
                run_logged(self._pending.popleft(), "inline")
        finally:
            self._running = False

    def shutdown(self, timeout_ms: float) -> bool:
        return True


def run_logged(work: Work, where: str) -> None:
    """Run `work`; log what it raises."""
    try:
        work()
    except Exception:
        logger.exception("a task failed on %s", where)
