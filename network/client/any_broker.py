"""Chooses the broker for a request that any broker can answer.

The cluster's brokers take turns, so that one with stale metadata cannot mislead a client for long. The bootstrap
addresses come after them, and lead back to a cluster whose brokers have all moved (KIP-899).

A frozen broker accepts connections and then stays silent, and a new process cannot know which one that is. So a broker
must answer ApiVersions before it is chosen, and after a short head start the next one is asked as well. A slow broker
is not interrupted, and the request itself goes to only one.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from odradek.network.client.cluster_metadata import BrokerAddress
from odradek.network.client.connection import RequestTimedOut
from odradek.network.client.connection_pool import ConnectionPool
from odradek.network.client.long_waits import LongWaits
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

HEAD_START_MS = 200
_ROUND_MS = 1_000
"""While some brokers are silent, those that have failed are asked again at this interval."""


@dataclass(slots=True)
class _Probe:
    broker: BrokerAddress
    is_done: bool = False
    error: Exception | None = None


class AnyBroker:
    """Chooses a broker that responds, by probing the known addresses.

    It is thread-safe, and runs at most one probe for each address.
    """

    def __init__(
        self, bootstrap: Sequence[BrokerAddress], pool: ConnectionPool, clock: Clock, waits: LongWaits
    ) -> None:
        self._waits = waits
        self._bootstrap = bootstrap
        self._pool = pool
        self._clock = clock
        self._condition = threading.Condition()
        self._members = list(bootstrap)
        self._running: dict[tuple[str, int], _Probe] = {}
        self._turn = 0
        self._closed = False

    def update(self, brokers: Iterable[BrokerAddress]) -> None:
        """Take the brokers of a Metadata response. A broker that the controller has not reached lists none."""
        with self._condition:
            self._members = list(brokers) or _distinct([*self._members, *self._bootstrap])

    def close(self) -> None:
        with self._condition:
            self._closed = True
            self._condition.notify_all()

    def choose(self, deadline_ms: int, without: BrokerAddress | None = None) -> BrokerAddress:
        """Return a broker that responds, or the only one. Raises the errors of `ConnectionPool.call`."""
        probes: dict[BrokerAddress, _Probe] = {}
        with self._condition:
            candidates = [each for each in self._candidates() if without is None or _key(each) != _key(without)]
            if not candidates:
                raise ConnectionFailed("no other broker is known")
            while True:
                for broker in candidates:
                    if len(candidates) == 1 or self._pool.has_just_responded(broker):
                        return broker
                    probe = probes[broker] = self._running.get(_key(broker)) or self._start(broker, deadline_ms)
                    if found := self._wait(probes.values(), [probe], HEAD_START_MS, deadline_ms):
                        return found
                if found := self._wait(probes.values(), probes.values(), _ROUND_MS, deadline_ms):
                    return found
                for probe in probes.values():
                    self._waits.note(probe.broker, probe.error)
                if all(each.is_done for each in probes.values()):
                    raise _failure(probes.values())

    def _candidates(self) -> list[BrokerAddress]:
        first = self._turn % len(self._members)
        self._turn += 1
        in_turn = _distinct([*self._members[first:], *self._members[:first], *self._bootstrap])
        return sorted(in_turn, key=lambda each: _key(each) in self._running)

    def _wait(
        self, probes: Collection[_Probe], awaited: Collection[_Probe], duration_ms: int, deadline_ms: int
    ) -> BrokerAddress | None:
        """Return the broker of the first probe to succeed, or None after the duration or the awaited ones' failure."""
        end_ms = min(self._clock.monotonic_ms() + duration_ms, deadline_ms)
        while not self._closed:
            for probe in (each for each in probes if each.is_done):
                if probe.error is None:
                    return probe.broker
                if isinstance(probe.error, AuthenticationFailed) or not isinstance(probe.error, ConnectionFailed):
                    raise probe.error
            now = self._clock.monotonic_ms()
            if now >= deadline_ms:
                raise _failure(probes)
            if now >= end_ms or all(each.is_done for each in awaited):
                return None
            self._clock.wait(self._condition, end_ms - now)
        raise ConnectionFailed("the client is closed")

    def _start(self, broker: BrokerAddress, deadline_ms: int) -> _Probe:
        probe = self._running[_key(broker)] = _Probe(broker)
        try:
            threading.Thread(target=self._run, args=(probe, deadline_ms), name=f"probe-{broker}", daemon=True).start()
        except RuntimeError:  # Python 3.12 starts no thread while the program exits
            self._run(probe, deadline_ms)
        return probe

    def _run(self, probe: _Probe, deadline_ms: int) -> None:
        failure = None
        try:
            self._pool.probe(probe.broker, deadline_ms)
        except Exception as error:  # the waiting caller raises it
            failure = error
        with self._condition:
            probe.is_done, probe.error = True, failure
            self._running.pop(_key(probe.broker), None)
            self._condition.notify_all()


def _failure(probes: Collection[_Probe]) -> Exception:
    silent = RequestTimedOut(f"{', '.join(str(each.broker) for each in probes)} did not respond in time")
    return next((each.error for each in probes if each.error is not None), silent)


def _key(broker: BrokerAddress) -> tuple[str, int]:
    return broker.host, broker.port


def _distinct(brokers: Iterable[BrokerAddress]) -> list[BrokerAddress]:
    return list({_key(each): each for each in brokers}.values())
