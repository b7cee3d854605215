"""Background work that keeps its order within each partition of the offsets topic, and not between them."""

from __future__ import annotations

import threading
from collections import deque
from functools import partial

from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.timer.executor import Work
from odradek.timer.scheduler import Scheduler


class Lanes:
    """Queues of background work on the scheduler, one for each partition of the offsets topic.

    Thread-safe. Work that is stuck behind a disk takes one thread of the scheduler, and delays only its own lane.
    """

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._lock = threading.Lock()
        self._unfinished: dict[int, deque[Work]] = {}

    def submit(self, partition: int, work: Work) -> None:
        with self._lock:
            lane = self._unfinished.setdefault(partition, deque())
            lane.append(work)
            if len(lane) > 1:
                return
        self._schedule(partition, lane)

    def _schedule(self, partition: int, lane: deque[Work]) -> None:
        self._scheduler.schedule_once(f"{OFFSETS_TOPIC}-{partition}", partial(self._run_first, partition, lane))

    def _run_first(self, partition: int, lane: deque[Work]) -> None:
        try:
            lane[0]()
        finally:
            with self._lock:
                lane.popleft()
                has_more = bool(lane)
            if has_more:
                self._schedule(partition, lane)
