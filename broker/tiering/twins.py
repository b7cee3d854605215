"""Notices a twin: a running copy of this cluster, or its original, that uses the same store.

Twins have one cluster id, but not one ZooKeeper. So a broker that starts records a random token in its ZooKeeper, and
then writes it to the store's `Presence`. Every broker reads that object at intervals, and an idle one writes nothing.

| a broker finds                                | it                                                   |
|-----------------------------------------------|------------------------------------------------------|
| no object, or any token before it has written | writes its own, and deletes nothing for some seconds |
| a later token that its ZooKeeper has          | goes on                                              |
| a later token that its ZooKeeper lacks        | sets `has_twin`, which the twin is waiting to read   |
| `has_twin`                                    | writes and deletes nothing until the object is gone  |

All writes are conditional. So whoever replaces this broker's token has read it, and is no late request of a broker
that ran before a restart or a restore of ZooKeeper. A twin that does not run cannot answer, and goes unnoticed.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from odradek.log.remote.intent import Contradiction
from odradek.log.remote.presence import Presence, load_presence, save_presence
from odradek.log.remote.store.interface import Conflict, Damaged, Store, StoreError
from odradek.log.remote.store.layout import presence_key
from odradek.platform.chance import Chance
from odradek.timer.clock import Clock

LOOK_MS: Final = 3_000
_RETRY_MS: Final = 500
_MIN_WAIT_MS, _MAX_WAIT_MS = LOOK_MS + 2_000, 20_000
"""A twin has `odradek.remote.delete.delay.ms` to answer, within these bounds."""


class Tokens(NamedTuple):
    """The tokens in this cluster's ZooKeeper. Both calls return None if it does not respond."""

    add: Callable[[str], bool | None]
    has: Callable[[str], bool | None]


class _Announcement(NamedTuple):
    """The record that this broker's token has been in the store."""

    version: str
    """The latest one that is known to be this cluster's."""
    answer_due_ms: int


class TwinWatch:
    """Watches the store for a twin of this cluster.

    `look` is for one thread, and the rest for any. Lock-free: each attribute is replaced in one step.
    """

    def __init__(
        self, store: Store, cluster_id: str, tokens: Tokens, delete_delay_ms: int, clock: Clock, chance: Chance
    ) -> None:
        self.has_twin: bool | None = None
        """None until the store has been read."""
        self._is_sole = False
        self._wait_ms = min(max(delete_delay_ms, _MIN_WAIT_MS), _MAX_WAIT_MS)
        self._store = store
        self._cluster_id = cluster_id
        self._tokens = tokens
        self._clock = clock
        self._chance = chance
        self._token: str | None = None
        self._announced: _Announcement | None = None
        self._remedy = f"run `odradek remote accept --cluster-id={shlex.quote(cluster_id)}`"

    def is_sole(self) -> bool:
        """Whether a twin has had its time to answer, and none has. Only then may the store lose records."""
        return self._is_sole

    @property
    def problem(self) -> str | None:
        """What an operator has to do about a twin."""
        if not self.has_twin:
            return None
        return (
            "nothing is uploaded or deleted, since a copy of this cluster, or its original, has used the same store; "
            f"stop the copy or give it a store of its own, and then {self._remedy}"
        )

    @property
    def delay_ms(self) -> int:
        """The time from a look that succeeded to the next. It is short until this broker has written its token."""
        if (announced := self._announced) is None:
            return _RETRY_MS
        left_ms = announced.answer_due_ms - self._clock.monotonic_ms()
        return left_ms if 0 < left_ms < LOOK_MS else LOOK_MS

    def look(self) -> None:
        """Takes one step of the table. Raises `StoreError`, which is a `Contradiction` while there is a twin."""
        began_ms, announced = self._clock.monotonic_ms(), self._announced
        found = self._read()
        self.has_twin = False
        if found is None or announced is None:
            self._is_sole, self._announced = False, None
            self._announce(found)
        elif self._is_own(*found):
            self._announced = announced._replace(version=found[1])
            self._is_sole = began_ms >= announced.answer_due_ms

    def allow(self, key: str, *, is_deletion: bool) -> None:
        """Looks before an object is replaced or deleted. Raises `StoreError` if that must not happen now."""
        if key == presence_key(self._cluster_id):
            return
        found = self._read()
        is_own = found is not None and self._is_own(*found)
        if is_deletion and not (is_own and self._is_sole):
            raise StoreError("nothing is deleted until it is certain that no copy of this cluster uses the store")

    def refuse_twin(self) -> None:
        """Raises `Contradiction` if the last look has found a twin."""
        if (problem := self.problem) is not None:
            raise Contradiction(problem)

    def _read(self) -> tuple[Presence, str] | None:
        try:
            found = load_presence(self._store, self._cluster_id)
        except Damaged as error:
            raise StoreError(f"{error}; if that lasts, {self._remedy}") from None
        if found is not None and found[0].has_twin:
            self._keep_still()
        return found

    def _keep_still(self) -> None:
        self._is_sole, self.has_twin, self._announced = False, True, None
        self.refuse_twin()

    def _announce(self, found: tuple[Presence, str] | None) -> None:
        """Writes this broker's token, unless ZooKeeper is down or another broker comes first."""
        if self._token is None:
            token = self._chance.randbytes(8).hex()
            if not self._tokens.add(token):
                return
            self._token = token
        with suppress(Conflict):
            version = save_presence(self._store, self._cluster_id, Presence(self._token), found[1] if found else None)
            due_ms = self._clock.monotonic_ms() + self._wait_ms
            self._token, self._announced = None, _Announcement(version, due_ms)

    def _is_own(self, presence: Presence, version: str) -> bool:
        """Whether the object is known to be this cluster's. Raises `Contradiction` after it has answered a twin."""
        if (announced := self._announced) is None:
            return False
        if version == announced.version or (is_known := self._tokens.has(presence.token)):
            return True
        self._is_sole = False
        if is_known is False:
            with suppress(Conflict):  # then it was read before this broker's own write, or the next look decides
                save_presence(self._store, self._cluster_id, presence._replace(has_twin=True), version)
                self._keep_still()
        return False
