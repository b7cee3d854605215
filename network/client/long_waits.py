"""Tells the user what a client is waiting for, once the wait has lasted a few seconds. It ends no wait."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from odradek.network.client.cluster_metadata import BrokerAddress
from odradek.timer.lasting import Lasting
from odradek.timer.worker import Worker

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

FIRST_MS, REPEAT_MS = 4_000, 30_000
_TICK_MS = 1_000
_SILENCE = "no response"
_ABANDONED_MS = 15_000
"""A wait is forgotten if nobody has continued it for so long."""

Subject = BrokerAddress | str


@dataclass(slots=True)
class _Wait:
    subject: Subject
    last_ms: int
    reason: str = _SILENCE


class LongWaits:
    """Reports through `warn` what a client has been waiting for.

    It is thread-safe, and does nothing without `warn`. A thread runs only around calls that may block.
    """

    def __init__(
        self, clock: Clock, warn: Callable[[str], None] | None = None, bootstrap: Iterable[BrokerAddress] = ()
    ) -> None:
        self._clock = clock
        self._warn = warn
        self._bootstrap = set(map(_name, bootstrap))
        self._lock = threading.RLock()
        self._waits: dict[str, _Wait] = {}
        self._lasting = Lasting[str](clock.monotonic_ms, FIRST_MS, REPEAT_MS)
        self._blocked: list[Subject] = []
        self._worker: Worker | None = None
        self._has_bootstrap_responded = self._has_other_responded = False

    @contextlib.contextmanager
    def on(self, subject: Subject) -> Iterator[None]:
        """Wrap an attempt that may block. If it fails, the wait continues over further attempts, until `responded`."""
        with self._lock:
            if self._worker is None and self._warn is not None:
                worker = Worker("long-waits", self._step, self._clock)
                with contextlib.suppress(RuntimeError):  # Python 3.12 starts no thread while the program exits
                    worker.start()
                    self._worker = worker
            self._blocked.append(subject)
        try:
            yield
        except OSError as error:
            self.note(subject, error)
            raise
        finally:
            with self._lock:
                self._blocked.remove(subject)
                wait = self._waits.get(name := _name(subject))
                if wait is not None and wait.reason == _SILENCE and name not in map(_name, self._blocked):
                    self._forget(name)  # the caller may work for long before it reads the response

    def note(self, subject: Subject, reason: object = None, waited_ms: int | None = None) -> None:
        """Begin or continue a wait. A caller that counts `waited_ms` itself need not report the wait's end."""
        if self._warn is None:
            return
        name, now = _name(subject), self._clock.monotonic_ms()
        with self._lock:
            for key in [key for key, each in self._waits.items() if now - each.last_ms >= _ABANDONED_MS]:
                self._forget(key)
            wait = self._waits.setdefault(name, _Wait(subject, now))
            wait.last_ms, wait.reason = now, str(reason or wait.reason)
            waited_ms = self._lasting.note(name) if waited_ms is None else waited_ms
            advice = self._advice_for(subject)
            if not self._lasting.is_new(name, advice, waited_ms):
                return
        self._warn(f"still waiting for {name} after {waited_ms // 1000} s: {wait.reason}{advice}")

    def responded(self, subject: Subject) -> None:
        name = _name(subject)
        with self._lock:
            self._forget(name)
            if name in self._bootstrap:
                self._has_bootstrap_responded = True
            else:
                self._has_other_responded = True

    def explain(self, failure: object) -> str:
        """Return the text of the failure that ends a wait, with any advice that it does not have yet."""
        with self._lock:
            advice = next(filter(None, (self._advice_for(each.subject) for each in self._waits.values())), "")
        return str(failure).removesuffix(advice) + advice

    def _forget(self, name: str) -> None:
        self._waits.pop(name, None)
        self._lasting.end(name)

    def _advice_for(self, subject: Subject) -> str:
        is_advertised = isinstance(subject, BrokerAddress) and _name(subject) not in self._bootstrap
        if not is_advertised or not self._has_bootstrap_responded or self._has_other_responded:
            return ""
        return (
            f"; only the bootstrap address has responded, so check that {_name(subject)} in the broker's "
            "advertised.listeners can be reached from this machine"
        )

    def _step(self) -> int:
        with self._lock:
            for subject in self._blocked:
                self.note(subject)
            if self._worker is not None and not self._blocked:
                self._worker.request_stop()
                self._worker = None
        return _TICK_MS


def _name(subject: Subject) -> str:
    return subject if isinstance(subject, str) else f"{subject.host}:{subject.port}"
