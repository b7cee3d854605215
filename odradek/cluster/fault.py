"""`Fault`: a rule that `Cluster.inject` has added."""

from __future__ import annotations

from collections.abc import Callable
from types import TracebackType
from typing import Any
from weakref import WeakKeyDictionary

from odradek.cluster.waiting import awaitable, is_abandoned, suggesting
from odradek.errors import ClusterError, ClusterTimeoutError, FaultNotFiredError, InvalidFaultError
from odradek.timer.clock import UnfrozenClock, pause

_LOOK_MS = 20


class Rule:
    """What the supervisor keeps for a `Fault`. It has the calls that only the cluster and the pytest plugin make."""

    def __init__(self, ask: Callable[..., Any], number: int, api: str) -> None:
        self._ask, self._id = ask, number
        self._facts: dict[str, Any] = {"text": api}
        self._final_hits: int | None = None

    def add(self, rule: dict[str, Any]) -> None:
        try:
            self._facts |= self._ask("inject", rule=rule | {"id": self._id})
        except ClusterError:
            self._final_hits = 0
            raise
        if "refused" in self._facts:
            self._final_hits = 0
            raise InvalidFaultError(self._facts["refused"])

    @property
    def hits(self) -> int:
        return int(self._ask("hits", id=self._id)) if self._final_hits is None else self._final_hits

    @property
    def is_removed(self) -> bool:
        return self._final_hits is not None

    def remove(self) -> None:
        if self._final_hits is None:
            self._final_hits = self._ask("remove_fault", id=self._id)

    def end(self) -> None:
        """Remove it, and serve the requests that it still delays, so that none takes effect in a later test."""
        self.remove()
        if self._facts.get("delay") and self.hits:
            self._ask("release", id=self._id)

    def never_fired(self) -> str:
        return (
            f"{self!r} never fired: no request matched it, or an older fault took those that did. "
            "The cluster's own calls, such as produce() and consume(), are never hit."
        )

    def __repr__(self) -> str:
        return f"Fault({self._facts['text']})"


RULES: WeakKeyDictionary[Fault, Rule] = WeakKeyDictionary()
"""The rule behind each fault, which the fault does not show to its user."""


class Fault:
    """An active fault. As a context manager it is removed when the block ends, and raises
    `odradek.errors.FaultNotFiredError`, an AssertionError, if it has hit no request."""

    def __init__(self, rule: Rule) -> None:
        self._rule = RULES[self] = rule

    @property
    def hits(self) -> int:
        """The number of requests that it has hit, on all brokers."""
        return self._rule.hits

    @property
    def aio(self) -> AwaitableFault:
        """For coroutines: ``await fault.aio.wait()``."""
        return AwaitableFault(self)

    def wait(self, hits: int = 1, *, timeout: float = 30) -> None:
        """Wait until it has hit so many requests. After ``timeout`` seconds, it raises
        `odradek.errors.ClusterTimeoutError`."""
        clock = UnfrozenClock()
        deadline_ms = clock.monotonic_ms() + timeout * 1000
        while (seen := self.hits) < hits:
            if self._rule.is_removed:
                raise ClusterError(f"{self!r} was removed after {seen} of {hits} hits")
            if clock.monotonic_ms() >= deadline_ms or is_abandoned():
                with suggesting("fault.aio.wait"):
                    raise ClusterTimeoutError(f"{self!r} had {seen} of {hits} hits after {timeout:g} s")
            pause(clock, _LOOK_MS)

    def remove(self) -> None:
        """End the fault, whether or not it has fired. `hits` keeps its value."""
        self._rule.remove()

    def __enter__(self) -> Fault:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        __tracebackhide__ = True
        self.remove()
        if self.hits:
            return
        if error is None:
            raise FaultNotFiredError(self._rule.never_fired())
        error.add_note(self._rule.never_fired())

    def __repr__(self) -> str:
        return repr(self._rule)


class AwaitableFault:
    def __init__(self, fault: Fault) -> None:
        self.wait = awaitable(fault.wait)
