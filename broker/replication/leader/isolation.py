"""Whether this broker may have been replaced as a leader without hearing of it.

Two things are a sign that it has not: an in-sync follower on another machine fetches, or ZooKeeper's quorum confirms
the session. ZooKeeper is asked only while those followers are silent. Once a session has expired, one follower proves
nothing, since it may not have heard of the election yet. But a successor would stop fetching. So until the controller
has sent new roles, the only sign is that all other replicas of all its partitions are in sync and fetch, and no write
is acknowledged before the ISR has it.

A review collects the signs, and `deadlines.py` makes deadlines of them. A thawed process reads its queued requests
before any timer runs, so each request compares those with the clock. Only a review finds the broker isolated, since
that must not come early. `broker/requests/gates/isolation.py` has what happens to requests.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from functools import partial
from operator import attrgetter
from typing import Final

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.replication.leader.deadlines import (
    FOREVER_NS,
    LEASE_MS,
    NEVER_NS,
    TICK_MS,
    Deadlines,
    FollowerSigns,
    Signs,
    counts_from,
    deadlines_of,
    slow_limit_ms,
    updated,
)
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.network.server.requests.request import Request
from odradek.timer.clock import Clock
from odradek.timer.timer import CallTask, Timer

logger = logging.getLogger("broker.replication.leader.isolation")

SILENCE_MS: Final = 500
"""After so long without a follower's sign ZooKeeper is asked, and then at this interval."""
PROBLEM: Final = "isolated: no in-sync follower fetches, and ZooKeeper does not confirm the session"
assert TICK_MS + SILENCE_MS < LEASE_MS, "a probe must be sent while its response can still extend the lease"

_MS: Final = 1_000_000
_NOBODY: Final = -1
_Deadline = Callable[[Deadlines], int]
_WRITES: Final[_Deadline] = attrgetter("writes_ns")
_OFFSETS: Final[_Deadline] = attrgetter("offsets_ns")


@dataclass(frozen=True, slots=True)
class Surroundings:
    partitions: Partitions
    metadata: MetadataCache
    machine: Collection[int]
    """The ids of the brokers on this machine, with this broker's."""
    probe: Callable[[Callable[[], None]], None]
    """Asks ZooKeeper without waiting. The argument is called if the quorum confirms the session."""
    session_ms: Callable[[], int]
    """The session timeout that ZooKeeper has granted."""
    heard_ns: Callable[[], int]
    """When ZooKeeper last responded."""
    end_waits: Callable[[], None]
    """It is called on the timer's thread, again and again while the broker misses a sign."""
    on_review: Callable[[], None]
    """It is called on any thread when the deadlines may have changed."""
    timer: Timer
    clock: Clock


class Isolation:
    """Judges from the signs of followers and ZooKeeper whether this leader is cut off.

    It is thread-safe, and keeps still until it has been opened and the broker has a replicated partition.
    """

    _around: Surroundings

    def __init__(self) -> None:
        self.until_ns = FOREVER_NS
        """Before this time of the monotonic clock, no write needs `doubts` or `awaits_isr`."""
        self.is_isolated = False
        self._deadlines: Deadlines | None = None
        """None while no partition that it leads needs a sign. Lock-free, like the two above: each is replaced whole."""
        self._signs: Signs | None = None
        self._lock = threading.Lock()
        self._machine: frozenset[int] = frozenset()
        self._is_open = self.is_watching = False
        self._fetches = FollowerSigns()
        self._silent: set[int] = set()
        """The followers whose fetches the last review has missed."""
        self._probed_ns = self._confirmed_ns = NEVER_NS
        self._expired_epoch: int | None = None
        """The broker epoch of an expired session, until the controller has given roles to a later one."""

    def open(self, around: Surroundings) -> None:
        self._around, self._machine, self._is_open = around, frozenset(around.machine), True

    def close(self) -> None:
        """Stop watching. Call it when the listeners have closed, which silences the followers."""
        self._is_open = self.is_watching = False

    # -- what happens ------------------------------------------------------------------------------------------------

    def expect_roles(self, assignments: Iterable[Collection[int]]) -> None:
        """Start watching if a LeaderAndIsr request that is about to be applied has a replica on another machine."""
        if self.is_watching or not self._is_open or all(map(self._machine.issuperset, assignments)):
            return
        with self._lock:
            if self.is_watching:
                return
            self.is_watching, self.until_ns = True, NEVER_NS
        self._tick_later()

    def note_roles(self, broker_epoch: int) -> None:
        """Take note that a LeaderAndIsr request has been applied, and review.

        The first one of each registration names all the broker's partitions.
        """
        with self._lock:
            if broker_epoch != self._expired_epoch:
                self._expired_epoch = None
                if not self.is_watching:
                    self.until_ns = FOREVER_NS
        self.review()

    def note_expiry(self, broker_epoch: int) -> None:
        """Take note that the ZooKeeper session has ended. Call it before the next one begins."""
        with self._lock:
            self._expired_epoch, self.until_ns = broker_epoch, NEVER_NS
        self.review()

    def note_fetch(self, fetch: Request, replica_id: int, max_wait_ms: int) -> None:
        if self.is_watching:
            self._fetches.note(fetch, replica_id, max_wait_ms)
            if replica_id in self._silent:  # lock-free: the set is replaced as a whole
                self.review()
                if replica_id in self._silent:  # this fetch proves nothing, but the next one will
                    self._around.timer.add(CallTask(1, self._end_waits))

    def _note_confirmation(self, sent_ns: int) -> None:
        limit_ns = slow_limit_ms(self._around.session_ms()) * _MS
        with self._lock:
            sign_ns = counts_from(sent_ns, self._around.clock.monotonic_ns(), limit_ns)
            self._confirmed_ns = max(self._confirmed_ns, sign_ns)
        self.review()

    def _tick_later(self) -> None:
        if self.is_watching:
            self._around.timer.add(CallTask(TICK_MS, self._tick))

    def _tick(self) -> None:
        self._tick_later()
        self.review()
        self._end_waits()

    def _end_waits(self) -> None:
        if self._misses_a_sign():
            self._around.end_waits()

    def _misses_a_sign(self) -> bool:
        """Whether a sign was overdue at the last review."""
        return (signs := self._signs) is not None and signs.missed_ns != FOREVER_NS

    # -- questions ---------------------------------------------------------------------------------------------------

    def is_replicated(self, partition: Partition | None) -> bool:
        """Whether it has a replica on another machine."""
        return partition is not None and not self._machine.issuperset(partition.assignment)

    def concerns(self, partition: Partition | None) -> bool:
        """Whether another broker could take this one's place as its leader."""
        return partition is not None and partition.is_leader and self.is_replicated(partition)

    def doubts(self, partition: Partition) -> bool:
        """Whether a write to the partition must wait for a sign."""
        return self.is_watching and self.concerns(partition) and self._has_passed(_WRITES, partition)

    def doubts_offsets(self, partition: Partition | None) -> bool:
        """Whether a successor may have passed the partition's offsets, so that a request must wait for a sign."""
        if partition is None or not (self.is_watching and self.is_replicated(partition)):
            return False
        return self._has_passed(_OFFSETS, partition)

    def _has_passed(self, deadline: _Deadline, partition: Partition) -> bool:
        if (deadlines := self._deadlines) is None:  # the partition may have got a follower since the last review
            return bool(self._followers_of(partition))
        return self._around.clock.monotonic_ns() >= deadline(deadlines)

    def has_sign(self, *, for_writes: bool) -> bool:
        """Whether the last review has ended the doubts about writes, or about offsets."""
        deadlines, deadline = self._deadlines, _WRITES if for_writes else _OFFSETS
        return deadlines is None or self._around.clock.monotonic_ns() < deadline(deadlines)

    def look_for_sign(self) -> None:
        """Review now, since a sign may have come. While one is missed, each causes a review by itself."""
        if not self._misses_a_sign():
            self.review()

    def awaits_roles(self) -> bool:
        """Whether its session has expired, and the controller has yet to give roles to a later one."""
        return self._expired_epoch is not None

    def awaits_isr(self, partition: Partition) -> bool:
        """Whether a write with `acks=1` must wait for the ISR, because a follower can be elected at any moment."""
        return self._expired_epoch is not None and len(partition.isr_state.isr) > 1

    # -- the judgement -----------------------------------------------------------------------------------------------

    def review(self) -> None:
        if not self.is_watching:
            return
        with self._lock:
            now_ns, session_ms = self._around.clock.monotonic_ns(), self._around.session_ms()
            signs = self._fetches.by_replica(now_ns, session_ms * _MS, slow_limit_ms(session_ms) * _MS)
            sign_ns, is_probe_due = self._last_fetch_ns(signs, now_ns), False
            if sign_ns is not None and self._expired_epoch is not None:
                sign_ns = self._fetched_by_all_ns(signs, now_ns)
            elif sign_ns is not None:
                if is_probe_due := now_ns - max(sign_ns, self._probed_ns) >= SILENCE_MS * _MS:
                    self._probed_ns = now_ns
                sign_ns = max(sign_ns, self._confirmed_ns)
            was_isolated = self.is_isolated
            self._judge(sign_ns, now_ns, session_ms)
            is_isolated = self.is_isolated
        if is_probe_due:
            self._around.probe(partial(self._note_confirmation, now_ns))
        self._around.on_review()
        if is_isolated and not was_isolated:
            logger.warning(
                "this broker is %s. It may have been replaced, so it closes the connections of clients that write to "
                "replicated partitions, wait on them or act in a group",
                PROBLEM,
            )
        elif was_isolated and not is_isolated:
            logger.info("this broker is no longer isolated")

    def _judge(self, sign_ns: int | None, now_ns: int, session_ms: int) -> None:
        """Set the deadlines and `is_isolated` from the last sign. `sign_ns` is None if no sign is needed."""
        if sign_ns is None:
            self._signs, self._deadlines, self.is_isolated = None, None, False
        else:
            self._signs = updated(self._signs, sign_ns, self._around.heard_ns(), now_ns, session_ms)
            self._deadlines = deadlines_of(self._signs, session_ms)
            self.is_isolated = now_ns >= self._deadlines.connections_ns
        self.until_ns = self._deadlines.writes_ns if self._deadlines and self._expired_epoch is None else NEVER_NS

    def _last_fetch_ns(self, signs: dict[int, int], now_ns: int) -> int | None:
        """The time of the last fetch of an in-sync follower, or None if there is no such follower.

        The search ends at the first that is not silent.
        """
        seen = set(self._machine)
        self._silent, last_ns = set(), NEVER_NS
        for each in list(self._around.partitions.slots.values()):
            if isinstance(each, Partition) and each.remote_replicas and not seen.issuperset(each.isr_state.isr):
                seen |= (followers := self._followers_of(each))
                last_ns = max([last_ns, *(signs.get(follower, NEVER_NS) for follower in followers)])
                if now_ns - last_ns < SILENCE_MS * _MS:
                    return last_ns
        self._silent = seen - self._machine
        return last_ns if self._silent else None

    def _fetched_by_all_ns(self, signs: dict[int, int], now_ns: int) -> int:
        """The oldest of the last fetches of all replicas that could have succeeded this broker."""
        replicas: set[int] = set()
        self._silent = set()
        for each in list(self._around.partitions.slots.values()):
            if isinstance(each, Partition) and self.concerns(each):
                if not set(each.isr_state.isr).issuperset(each.assignment) or _NOBODY in self._followers_of(each):
                    return NEVER_NS
                replicas.update(each.remote_replicas)
        self._silent = {each for each in replicas if now_ns - signs.get(each, NEVER_NS) >= SILENCE_MS * _MS}
        return min((signs.get(each, NEVER_NS) for each in replicas), default=NEVER_NS)

    def _followers_of(self, partition: Partition) -> set[int]:
        """The in-sync followers on other machines, whose fetches show that this broker still leads the partition.

        If the metadata have announced a role that has yet to arrive, no follower proves anything.
        """
        if not (followers := set(partition.isr_state.isr) - self._machine) or not partition.replica.takes_writes:
            return set()
        if (known := self._around.metadata.partition_state(*partition.topic_partition)) is None:
            return set()
        return {_NOBODY} if known.leader_epoch > partition.leader_epoch else followers
