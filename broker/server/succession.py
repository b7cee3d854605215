"""Ends the ZooKeeper session of a broker's dead process, so that its partitions need not wait for the timeout.

There are two proofs of death: the supervisor has reaped the process, or the next process can read its `LifeNote`.
Without one, and after any error, the session expires by itself. The controller cannot tell the difference.

A note also says when its session was last in use. If that is so long ago that the session may have expired, ZooKeeper
may have it from a backup, and the other brokers may have later records. Such a session is left to expire together
with theirs, so that no broker gets a head start.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from dataclasses import astuple, dataclass, field, replace
from typing import Any

from odradek.broker.cluster.registration import RETRY_MS, StoppedAtStartError
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.ops import Exists, Sync
from odradek.controller.zk.session import SessionHandler
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.machines import processes_beside
from odradek.controller.zk.znodes.registrations import REGISTRATIONS
from odradek.log.directory.life_note import LifeNote, boot_id
from odradek.timer.clock import Clock, pause
from odradek.timer.worker import Worker

logger = logging.getLogger("broker.server.succession")

CRASH_LOOP_MS = 60_000
END_MS = 3_000
"""The servers have this long to accept the dead process's session."""
_RELEASE_MS = 1_000
_RENEW_MS = 1_000
_SURELY_OPEN = 2 / 3
"""A client pings after a third of the session timeout, so its session outlives it by at least the rest."""


@dataclass(frozen=True, order=True)
class Crash:
    """A process has died while it was registered."""

    noticed_ms: int
    """The monotonic clock gives it, which all processes share until the machine restarts."""
    session_id: int
    is_repeated: bool


@dataclass(frozen=True)
class Life:
    """What the successor of a broker's process needs to know of it: its ZooKeeper session and the last crash."""

    broker_id: int
    session_id: int
    password: str = field(repr=False)
    last_crash: Crash | None
    connected_ms: int
    """At this time of the monotonic clock, the process still used the session."""

    @classmethod
    def parse(cls, content: Any) -> Life:
        broker_id, session_id, password, crash, connected_ms = content
        return cls(broker_id, session_id, password, crash and Crash(int(crash[0]), crash[1], crash[2]), connected_ms)

    def crash(self, now_ms: int) -> Crash:
        """Returns the crash that has ended this life. It counts once, however many notice it."""
        last = self.last_crash
        if last is not None and last.session_id == self.session_id:
            return last
        return Crash(now_ms, self.session_id, last is not None and now_ms - last.noticed_ms < CRASH_LOOP_MS)

    def is_registered(self, session: KazooSession) -> bool:
        _, found = session.submit([Sync(), Exists(paths.broker_id(self.broker_id))])
        return found.stat is not None and found.stat.ephemeral_owner == self.session_id


def end_session(dead: Life, own: KazooSession) -> bool:
    """End the ZooKeeper session of a dead process.

    The caller must have proof of the death. Returns whether the registration is gone; raises what `own` raises.
    """
    own.end_other(dead.session_id, bytes.fromhex(dead.password), END_MS)
    return not dead.is_registered(own)


def _has_other_machines(zk: ZkClient, broker_id: int) -> bool:
    known = {*zk.children(paths.BROKER_IDS, watch=False), *zk.children(REGISTRATIONS, watch=False)}
    return not known <= set(map(str, processes_beside(zk, broker_id)))


def _create_note(log_dirs: Iterable[str]) -> LifeNote | None:
    for directory in log_dirs if boot_id() else ():
        try:
            return LifeNote.create(directory)
        except OSError as error:
            logger.warning("cannot store the ZooKeeper session in %s: %s", directory, error)
    return None


class Succession:
    """Ends the session of a broker's dead predecessor, and notes this process's session for its successor.

    A starting broker calls `end_previous`, `record` and `hold_back` in this order, and then registers.
    """

    def __init__(self, clock: Clock, must_stop: Callable[[], bool]) -> None:
        self._clock = clock
        self._must_stop = must_stop
        self._writer: Worker | None = None
        """It owns the note once it runs, because a disk that hangs must not delay a new session or a stop."""
        self._last_crash: Crash | None = None
        self._has_warned = False
        # Both are lock-free: each is set once, before the writer is woken.
        self._has_failed = False
        self._is_closed = False
        self.max_hold_back_ms = math.inf
        self.life: Life | None = None
        """It is lock-free, because it is replaced as a whole."""

    def learn_of(self, crash: Crash | None) -> None:
        self._last_crash = max(filter(None, (crash, self._last_crash)), default=None)

    def end_previous(self, session: KazooSession, log_dirs: Iterable[str]) -> None:
        """Ends the session of each process that these directories prove to be dead. It never raises."""
        for directory in log_dirs:
            try:
                note = LifeNote(directory)
            except OSError:
                continue  # there is none, its writer lives, or the log manager is about to report the disk
            try:
                with closing(note):
                    self._end(session, note)
            except Exception as error:
                logger.warning("cannot end the ZooKeeper session of the previous process, so it will expire: %s", error)

    def _end(self, session: KazooSession, note: LifeNote) -> None:
        if (content := note.read()) is None:
            return
        dead = Life.parse(content)
        self.learn_of(dead.last_crash)
        if not dead.is_registered(session):
            return
        self._last_crash = replace(dead, last_crash=self._last_crash).crash(self._clock.monotonic_ms())
        with suppress(OSError):  # this process may die too before it has a note of its own
            note.write(astuple(replace(dead, last_crash=self._last_crash)))
        is_recent = 0 <= self._clock.monotonic_ms() - dead.connected_ms < session.timeout_ms * _SURELY_OPEN
        if not is_recent and _has_other_machines(ZkClient(session), dead.broker_id):
            logger.info("the previous process's ZooKeeper session is old and may be from a backup, so it will expire")
        elif end_session(dead, session):
            logger.info("the previous process has died; ended its ZooKeeper session %#x", dead.session_id)

    def record(self, session: KazooSession, broker_id: int, log_dirs: Iterable[str]) -> None:
        """Notes this session and every later one in the first of these locked directories that allows it."""

        def begin_life() -> None:
            session_id, password = session.credentials
            self.life = Life(broker_id, session_id, password.hex(), self._last_crash, self._clock.monotonic_ms())
            if self._writer is not None:
                self._writer.wake()

        session.register_session_handler(SessionHandler("succession", after_new_session=begin_life))
        begin_life()
        if (note := _create_note(log_dirs)) is not None:
            self._write(note)
            writer = self._writer = Worker("session-note", lambda: self._keep(note, session, writer), self._clock)
            writer.start()

    def _keep(self, note: LifeNote, session: KazooSession, writer: Worker) -> float:
        if self._is_closed:
            writer.request_stop()
            if self._has_failed:
                self._write(note)
            with suppress(OSError):
                (note.close if self._has_failed else note.remove)()
        elif session.is_connected:
            self._write(note)
        return _RENEW_MS

    def _write(self, note: LifeNote) -> None:
        assert self.life is not None
        life = replace(self.life, last_crash=self._last_crash, connected_ms=self._clock.monotonic_ms())
        try:
            note.write(astuple(life))
            self._has_warned = False
        except OSError as error:
            if not self._has_warned:
                logger.warning("cannot store the ZooKeeper session, so a crash may cost its timeout: %s", error)
            self._has_warned = True

    def hold_back(self, session: KazooSession) -> None:
        """Waits after a repeated crash as if the session had to expire, so that the broker rejoins no more often.

        Raises `StoppedAtStartError`.
        """
        crash, now_ms = self._last_crash, self._clock.monotonic_ms()
        if crash is None or not crash.is_repeated:
            return
        until_ms = min(crash.noticed_ms, now_ms) + min(session.timeout_ms, self.max_hold_back_ms)
        if (wait_s := (until_ms - now_ms) / 1000) > 0:
            logger.warning("this broker has crashed twice within a minute; waiting %.0f s before it registers", wait_s)
        while self._clock.monotonic_ms() < until_ms:
            if self._must_stop():
                raise StoppedAtStartError("stopped while waiting to register after a crash")
            pause(self._clock, RETRY_MS)

    def count_as_crash(self) -> None:
        """A start that fails after the registration disturbs the cluster too, so the next process learns of it."""
        if self.life is not None:
            self._last_crash, self._has_failed = self.life.crash(self._clock.monotonic_ms()), True

    def close(self) -> None:
        """Releases the note. Call it only after this process has given up its session for good."""
        self._is_closed = True
        if self._writer is not None:
            self._writer.wake()
            self._writer.join(_RELEASE_MS)
