"""Whether this broker may have been replaced as a leader without hearing of it.

Two things show that it has not: an in-sync follower on another machine fetches, or ZooKeeper's quorum confirms the
session. ZooKeeper is asked only while those followers are silent. Once a session has expired, neither counts until the
controller has sent new roles: a follower may not have heard of the election yet.

| state         | condition                                                    | writes to replicated partitions |
|---------------|--------------------------------------------------------------|---------------------------------|
| `ALONE`       | No partition that it leads has such a follower.              | are appended                    |
| `CONFIRMED`   | The last sign is more recent than `LEASE_MS`.                | are appended                    |
| `UNCONFIRMED` | It is older, or the broker has only just begun to lead.      | are held                        |
| `ISOLATED`    | The broker has found itself unconfirmed for `HOLD_MS`.       | close their connections         |

A thawed process reads its queued requests before any timer runs, so each append compares the clock with `until_ns`.
The hold counts from when the broker noticed, which gives such a process the time to ask. `broker/requests/_isolated.py`
has what happens to other requests.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from typing import Final

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.replication._leader.follower_signs import NEVER_NS, FollowerSigns
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.network.server.request import Request
from odradek.timer._call_task import CallTask
from odradek.timer.clock import Clock
from odradek.timer.timer import Timer

logger = logging.getLogger("broker.replication.replica_manager")

LEASE_MS: Final = 1_500
"""With a fetch that waits for the default 500 ms, writes stop at most two seconds after a cut."""
HOLD_MS: Final = 1_500
SILENCE_MS: Final = 500
"""After so long without a follower's sign ZooKeeper is asked, and then at this interval."""
TICK_MS: Final = 250
MAX_HELD_BYTES: Final = 64 << 20
"""A write that does not fit closes its connection."""
PROBLEM: Final = "isolated: no in-sync follower fetches, and ZooKeeper does not confirm the session"
assert TICK_MS + SILENCE_MS < LEASE_MS, "a probe must be sent while its response can still extend the lease"

_MS: Final = 1_000_000
_FOREVER_NS: Final = 1 << 62
_NOBODY: Final = -1


class State(Enum):
    ALONE = auto()
    CONFIRMED = auto()
    UNCONFIRMED = auto()
    ISOLATED = auto()


_WITHOUT_A_SIGN: Final = {
    # The next state within `HOLD_MS` of the last change, and after that.
    State.ALONE: (State.UNCONFIRMED, State.UNCONFIRMED),
    State.CONFIRMED: (State.UNCONFIRMED, State.UNCONFIRMED),
    State.UNCONFIRMED: (State.UNCONFIRMED, State.ISOLATED),
    State.ISOLATED: (State.ISOLATED, State.ISOLATED),
}
_IN_DOUBT: Final = State.UNCONFIRMED, State.ISOLATED


@dataclass(frozen=True, slots=True)
class Surroundings:
    partitions: Partitions
    metadata: MetadataCache
    machine: Collection[int]
    """The ids of the brokers on this machine, with this broker's."""
    probe: Callable[[Callable[[], None]], None]
    """Asks ZooKeeper without waiting. The argument is called if the quorum confirms the session."""
    end_waits: Callable[[], None]
    """It is called on the timer's thread, again and again while the broker is unconfirmed or isolated."""
    timer: Timer
    clock: Clock


class Isolation:
    """It is thread-safe, and keeps still until it has been opened and the broker has a replicated partition."""

    _around: Surroundings

    def __init__(self) -> None:
        self.until_ns = _FOREVER_NS
        """Before this time of the monotonic clock, no write needs `doubts`. Lock-free: it is replaced as a whole."""
        self.is_isolated = False
        self._state = State.ALONE
        self._lock = threading.Lock()
        self._machine: frozenset[int] = frozenset()
        self._is_open = self._is_watching = False
        self._signs = FollowerSigns()
        self._silent: set[int] = set()
        """The in-sync followers, if all were silent at the last review."""
        self._changed_ns = self._probed_ns = self._confirmed_ns = NEVER_NS
        self._expired_epoch: int | None = None
        """The broker epoch of an expired session, until the controller has given roles to a later one."""
        self._held: list[Request] = []
        self._held_bytes = 0

    def open(self, around: Surroundings) -> None:
        self._around, self._machine, self._is_open = around, frozenset(around.machine), True

    def close(self) -> None:
        """Call it when the listeners have closed, which silences the followers."""
        self._is_open = self._is_watching = False

    # -- what happens ------------------------------------------------------------------------------------------------

    def expect_roles(self, assignments: Iterable[Collection[int]]) -> None:
        """A LeaderAndIsr request for partitions with these replicas is about to be applied."""
        if self._is_watching or not self._is_open or all(map(self._machine.issuperset, assignments)):
            return
        with self._lock:
            if self._is_watching:
                return
            self._is_watching, self.until_ns = True, NEVER_NS
        self._tick_later()

    def note_roles(self, broker_epoch: int) -> None:
        """That request has been applied. The first one of each registration names all the broker's partitions."""
        with self._lock:
            if broker_epoch != self._expired_epoch:
                self._expired_epoch = None
        self.review()

    def note_expiry(self, broker_epoch: int) -> None:
        """The session has ended. Call it before the next one begins."""
        with self._lock:
            self._expired_epoch = broker_epoch
        self.review()

    def note_fetch(self, fetch: Request, replica_id: int, max_wait_ms: int) -> None:
        if self._is_watching:
            self._signs.note(fetch, replica_id, max_wait_ms)
            if replica_id in self._silent:  # lock-free: the set is replaced as a whole
                self.review()

    def _note_confirmation(self, sent_ns: int) -> None:
        with self._lock:
            self._confirmed_ns = max(self._confirmed_ns, sent_ns)
        self.review()

    def _tick_later(self) -> None:
        if self._is_watching:
            self._around.timer.add(CallTask(TICK_MS, self._tick))

    def _tick(self) -> None:
        self._tick_later()
        self.review()
        if self._state in _IN_DOUBT:
            self._around.end_waits()

    # -- writes ------------------------------------------------------------------------------------------------------

    def is_replicated(self, partition: Partition | None) -> bool:
        """Whether it has a replica on another machine."""
        return partition is not None and not self._machine.issuperset(partition.assignment)

    def concerns(self, partition: Partition | None) -> bool:
        """Whether another broker could take this one's place as its leader."""
        return partition is not None and partition.is_leader and self.is_replicated(partition)

    def doubts(self, partition: Partition) -> bool:
        """Whether a write to the partition must go to `hold`."""
        if not (self._is_watching and self.concerns(partition)) or self._around.clock.monotonic_ns() < self.until_ns:
            return False
        if self._state is State.CONFIRMED or (self._state is State.ALONE and self._followers_of(partition)):
            self.review()
        return self._state in _IN_DOUBT

    def hold(self, write: Request) -> None:
        """The write is dispatched again if the doubt ends in time. Otherwise its connection is closed."""
        with self._lock:
            state = self._state
            if state is State.UNCONFIRMED and (not self._held or self._held_bytes + write.size <= MAX_HELD_BYTES):
                self._held.append(write)
                self._held_bytes += write.size
                return
        _release([write], state)

    # -- the judgement -----------------------------------------------------------------------------------------------

    def review(self) -> None:
        if not self._is_watching:
            return
        held: list[Request] = []
        with self._lock:
            now_ns, before = self._around.clock.monotonic_ns(), self._state
            sign_ns = self._last_sign_ns(now_ns)
            until_ns = NEVER_NS
            if sign_ns is not None and self._expired_epoch is None:
                until_ns = max(sign_ns, self._confirmed_ns) + LEASE_MS * _MS
            if sign_ns is None:
                state = State.ALONE
            elif now_ns < until_ns:
                state = State.CONFIRMED
            else:
                state = _WITHOUT_A_SIGN[before][now_ns - self._changed_ns >= HOLD_MS * _MS]
            self._state, self.is_isolated, self.until_ns = state, state is State.ISOLATED, until_ns
            if state is not before:
                self._changed_ns, self._held_bytes = now_ns, 0
                held, self._held = self._held, []
            if is_probe_due := sign_ns is not None and now_ns - max(sign_ns, self._probed_ns) >= SILENCE_MS * _MS:
                self._probed_ns = now_ns
        if is_probe_due:
            self._around.probe(partial(self._note_confirmation, now_ns))
        _release(held, state)
        if state is not before and state is State.ISOLATED:
            logger.warning(
                "this broker is %s. It may have been replaced, so it closes the connections of clients that write to "
                "replicated partitions, wait on them or act in a group",
                PROBLEM,
            )
        elif state is not before and before is State.ISOLATED:
            logger.info("this broker is no longer isolated")

    def _last_sign_ns(self, now_ns: int) -> int | None:
        """Of the in-sync followers; None if there are none. The search ends at the first that is not silent."""
        signs, seen = self._signs.by_replica(now_ns, LEASE_MS * _MS), set(self._machine)
        self._silent, last_ns = set(), NEVER_NS
        for each in list(self._around.partitions.slots.values()):
            if isinstance(each, Partition) and each.remote_replicas and not seen.issuperset(each.isr_state.isr):
                seen |= (followers := self._followers_of(each))
                last_ns = max([last_ns, *(signs.get(follower, NEVER_NS) for follower in followers)])
                if now_ns - last_ns < SILENCE_MS * _MS:
                    return last_ns
        self._silent = seen - self._machine
        return last_ns if self._silent else None

    def _followers_of(self, partition: Partition) -> set[int]:
        """The in-sync followers on other machines, whose fetches show that this broker still leads the partition.

        If the metadata have announced a role that has yet to arrive, no follower proves anything.
        """
        if not (followers := set(partition.isr_state.isr) - self._machine) or not partition.replica.takes_writes:
            return set()
        if (known := self._around.metadata.partition_state(*partition.topic_partition)) is None:
            return set()
        return {_NOBODY} if known.leader_epoch > partition.leader_epoch else followers


def _release(writes: list[Request], state: State) -> None:
    for write in writes:
        if state in _IN_DOUBT:
            write.close_connection()
        else:
            write.dispatch_again()
