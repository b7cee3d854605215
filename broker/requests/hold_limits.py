"""Which requests may be held. `parking.py` keeps them.

A request is held for *causes*. Each has a key, by which the work that ends it wakes the request, and a test of whether
it has ended. The request is then dispatched again, so all its checks are repeated. These rules bound the cost:

- All holds of one request together last at most `odradek.request.hold.max.ms`.
- A held request blocks its connection. So a cause that has outlasted a hold is *suspended*: no request waits for it
  again until it has ended, or until no request has met it for a minute. A request may name its *sender*, and then
  suspends the cause for that sender only.
- A connection on which three holds have expired within a minute gets no further one meanwhile.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any, Final, NamedTuple, TypeVar
from weakref import WeakValueDictionary

from odradek.broker.cluster.metadata_cache import MetadataSnapshot
from odradek.broker.config.dynamic.change_listener import ConfigListener
from odradek.broker.requests.parking import Cause, Parking, Tests, Wait
from odradek.network.server.requests.request import HoldState, Request
from odradek.timer.clock import Clock

MAX_ENTRIES: Final = 10_000
"""Beyond this many names and ids the oldest are forgotten, and count as topics that were never known."""
MAX_AGE_NS: Final = 300 * 10**9
"""By then clients have refreshed their metadata, so one that uses the name has heard that it is back."""
_RECONNECT_NS: Final = 2 * 10**9
"""A client's connection that opens this soon after a refusal counts as the successor of the refused one."""

MAX_SUSPENDED: Final = 10_000
SUSPENSION_MS: Final = 60_000
_MAX_SENDERS: Final = 32
"""A cause that this many senders have waited for in vain is suspended for all."""
_MAX_EXPIRIES: Final = 3
_MAX_HOLDS: Final = 8
"""A request is held at most this often, even if its causes end at once and come back."""

M = TypeVar("M")


class DeletedTopics:
    """The names and ids of recently deleted topics, for which no request is held.

    Lock-free: the metadata cache serializes `note`, and every other access is one step.
    """

    def __init__(self) -> None:
        self._times_ns: OrderedDict[str | bytes, int] = OrderedDict()
        self._refusals_ns: dict[int, int] = {}
        """By the hash of a deletion and a client, the time at which `refuse_if_unaware` last refused it."""

    def note(self, clock: Clock, old: MetadataSnapshot, new: MetadataSnapshot) -> None:
        """Record the topics that `new` no longer has, and forget those that are back.

        Call this before any request can see `new`.
        """
        times = self._times_ns
        for topic in _only_in(new, old):
            times.pop(topic, None)
        times.update(dict.fromkeys(_only_in(old, new), clock.monotonic_ns()))
        while len(times) > MAX_ENTRIES:
            times.popitem(last=False)

    def time_ns(self, topic: str | bytes, now_ns: int) -> int | None:
        """When the topic with this name or id was deleted, by the monotonic clock; None if it may have returned."""
        deleted_ns = self._times_ns.get(topic)
        is_outdated = deleted_ns is not None and isinstance(topic, str) and now_ns - deleted_ns > MAX_AGE_NS
        return None if is_outdated else deleted_ns

    def refuse_if_unaware(self, request: Request, name: str, deleted_ns: int) -> bool:
        """Whether the request gets no hold, because its sender was connected during the deletion and means that topic.

        The refusal is noted for its next connection: while the deletion lasts, librdkafka keeps its old metadata.
        """
        connection, refusals = request.connection, self._refusals_ns
        key = hash((name, deleted_ns, connection.client_host, request.header.client_id))
        refused_ns = refusals.get(key)
        if connection.opened_ns > (deleted_ns if refused_ns is None else refused_ns + _RECONNECT_NS):
            return False
        if len(refusals) >= MAX_ENTRIES:
            refusals.clear()
        refusals[key] = request.received_ns
        return True


def _only_in(one: MetadataSnapshot, other: MetadataSnapshot) -> list[str | bytes]:
    return [*(one.topics.keys() - other.topics.keys()), *(one.topic_names.keys() - other.topic_names.keys())]


class Round:
    is_over = False


class Rounds:
    """The current round of each id that has an unanswered request. It is thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._current: WeakValueDictionary[str, Round] = WeakValueDictionary()

    def join(self, name: str) -> Round:
        with self._lock:
            return self._current.setdefault(name, Round())

    def begin(self, name: str) -> Round:
        with self._lock:
            if (last := self._current.get(name)) is not None:
                last.is_over = True
            begun = self._current[name] = Round()
            return begun


def memo_of(request: Request, kind: type[M]) -> M | None:
    """Return what its handler has noted at the request's last hold, or None if it has noted nothing of this kind."""
    return memo if request.held is not None and isinstance(memo := request.held.memo, kind) else None


def resumes(request: Request, held: HoldState) -> bool:
    """Whether a request that was held is served again. If not, it has been dropped, and its connection is read on."""
    if held.goes_stale and request.is_gone:
        request.respond(None)
        return False
    return True


class _Suspension(NamedTuple):
    has_ended: Callable[[], bool]
    met_ms: int
    """When a request last met the cause."""
    senders: tuple[Hashable, ...]


class Holds:
    """Holds requests for work that is under way, within the limits on time and repetition.

    It is thread-safe, and holds nothing while `max_ms` is 0.
    """

    def __init__(self, parking: Parking) -> None:
        self.max_ms = 0
        self.rounds = Rounds()
        self.deletions = DeletedTopics()
        self.config_listeners: list[ConfigListener] = []
        self.named_topics: set[str] = set()
        """A controller has named these internal topics to this broker."""
        self._parking = parking
        self._lock = threading.Lock()
        self._suspended: dict[Hashable, _Suspension] = {}
        """The oldest comes first."""

    def hold(self, request: Request, causes: Tests, **terms: Any) -> bool:
        """Park the request by the terms of `wait`. Returns False if it is not held, and the caller has to respond."""
        if wait := self.wait(request, causes, **terms):
            wait.park(request)
        return wait is not None

    def wait(
        self,
        request: Request,
        causes: Tests,
        *,
        memo: object = None,
        goes_stale: bool = False,
        sender: Hashable = None,
        then: Callable[[], None] | None = None,
        is_contested: bool = False,
    ) -> Wait | None:
        """The wait that holds a request until its causes have ended, or None if it may not be held.

        The request is dispatched again when its causes have ended or its time is up. If its response is known already,
        `then` is called instead. Requests compete for what `is_contested`, so only time limits their holds.
        """
        if not (self.max_ms and causes):
            return None
        now = request.responder.now_ns() // 1_000_000
        expiries = request.connection.expired_holds_ms
        if len(expiries) == _MAX_EXPIRIES and now - expiries[0] < SUSPENSION_MS:
            return None
        held = request.held or HoldState(now + self.max_ms, _MAX_HOLDS)
        causes = {key: has_ended for key, has_ended in causes.items() if not self._is_suspended(key, sender, now)}
        if not (causes and held.holds_left and now < held.deadline_ms):
            return None
        end = partial(self._end, held, then or request.dispatch_again)
        if (wait := self._parking.admit(request, Cause.HOLD, causes, held.deadline_ms - now, end)) is None:
            return None
        held.holds_left -= not is_contested
        held.memo, held.goes_stale, held.sender, request.held = memo, goes_stale, sender, held
        return wait

    def wake(self, key: Hashable) -> None:
        """Check the requests that are held for this key, whose cause may have ended.

        The caller may hold locks, since requests continue elsewhere.
        """
        if (suspended := self._suspended.get(key)) is not None and suspended.has_ended():  # lock-free: one look-up
            self.reinstate(key)
        self._parking.wake(key)

    def reinstate(self, key: Hashable) -> None:
        """Let requests wait for this key again, whatever has become of its suspended cause."""
        with self._lock:
            self._suspended.pop(key, None)

    def _is_suspended(self, key: Hashable, sender: Hashable, now_ms: int) -> bool:
        if (suspended := self._suspended.get(key)) is None:  # lock-free: one look-up
            return False
        has_ended, met_ms, senders = suspended
        lasts = now_ms - met_ms < SUSPENSION_MS and not has_ended()
        with self._lock:
            if (current := self._suspended.pop(key, None)) is not None and lasts:
                self._suspended[key] = current._replace(met_ms=now_ms)
        return lasts and (sender in senders or len(senders) == _MAX_SENDERS)

    def _end(self, held: HoldState, then: Callable[[], None], request: Request, lasting: Tests) -> None:
        connection = request.connection
        if lasting:
            connection.expired_holds_ms = (*connection.expired_holds_ms, held.deadline_ms)[-_MAX_EXPIRIES:]
        with self._lock:
            for key, has_ended in lasting.items():
                senders = {held.sender, *(self._suspended[key].senders if key in self._suspended else ())}
                self._suspended[key] = _Suspension(has_ended, held.deadline_ms, tuple(senders)[:_MAX_SENDERS])
                if len(self._suspended) > MAX_SUSPENDED:
                    del self._suspended[next(iter(self._suspended))]
        then()
