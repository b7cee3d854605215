"""Tells ZooKeeper while all of this broker's disks are full, so that any broker can place new replicas elsewhere."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from typing import Final

from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes.access import ZnodeAccess
from odradek.controller.zk.znodes.full_brokers import write_fullness
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.cluster.fullness")

_RETRY_MS: Final = 1_000
_UNKNOWN: Final = -1


class Fullness:
    """Keeps ZooKeeper told whether all of this broker's disks are full.

    Thread-safe. A broker that always has room writes nothing.
    """

    def __init__(self, zk: ZnodeAccess, broker: int, scheduler: Scheduler, is_full: Callable[[], bool]) -> None:
        self._zk = zk
        self._broker = broker
        self._scheduler = scheduler
        self._is_full = is_full
        self._lock = threading.Lock()
        self._is_writing = False
        self._owner: int | None = None
        """The session that has the znode."""

    def update(self, delay_ms: int = 0) -> None:
        """Schedule a write to ZooKeeper if its record of this broker's fullness is out of date.

        Call it after a change, and again and again while the disks are full. It does not wait.
        """
        with self._lock:
            if self._is_writing or self._owner == self._wanted_owner():
                return
            self._is_writing = True
        self._scheduler.schedule_once("full-broker", self._write, delay_ms)

    def _wanted_owner(self) -> int | None:
        return self._zk.session.session_id if self._is_full() else None

    def _write(self) -> None:
        wanted, self._owner = self._wanted_owner(), _UNKNOWN
        try:
            write_fullness(self._zk, self._broker, is_full=wanted is not None)
            self._owner = wanted
        except ZkError as error:
            logger.debug("cannot tell ZooKeeper whether the disks are full: %s", error)
        finally:
            self._is_writing = False
        self.update(_RETRY_MS if self._owner == _UNKNOWN else 0)
