"""The ages on a group's page, which stays open, and whose fetches count against its user's quota."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import NamedTuple
from weakref import WeakKeyDictionary

from odradek.client.groups.ages import UNKNOWN, Age, Ages, Reading, Unread
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient

_TIME_MS, _BYTES = 1_000, 8 << 20
"""For one response."""
_RENEWAL_BYTES = 512 << 10
_RENEWAL_BYTES_PER_MS = 64
_TRUST_MS = 600_000
"""Compaction may remove a record."""
_GROUPS = 32
"""For each user."""


class _Kept(NamedTuple):
    reading: Reading
    topic_id: bytes | None
    expires_ms: int


class GroupAges:
    """Remembers the timestamp at each of a group's committed offsets, for one user.

    A partition is read at once when it is first seen. After that, the outdated readings take turns at a fixed rate of
    bytes. Until its turn, a partition in which the group has advanced has the former record's age as an upper bound.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._kept: dict[TopicPartition, _Kept] = {}
        """The next in turn comes first."""
        self._renewal_ms = 0

    def of(
        self, client: ClusterClient, unread: Mapping[TopicPartition, Unread]
    ) -> dict[TopicPartition, tuple[Age, bool]]:
        """The age in each partition, and whether it is only an upper bound. Raises OSError and ApiError."""
        ids = {name: topic.topic_id for name, topic in client.known_topics().items()}
        with self._lock:
            for tp in unread.keys() & self._kept.keys():
                if self._kept[tp].topic_id != ids.get(tp.topic) or self._kept[tp].reading.start > unread[tp].start:
                    del self._kept[tp]  # the topic was created again, or the group was reset
            now_ms = client.clock.monotonic_ms()
            renewed = self._next_in_turn(unread, now_ms) if now_ms >= self._renewal_ms else {}
            new = {tp: each for tp, each in unread.items() if tp not in self._kept}
            for tp, reading in Ages(client, _TIME_MS, _BYTES).read(new | renewed).items():
                expires_ms = now_ms + (_TRUST_MS if reading.is_stable else 0)
                self._kept[tp] = _Kept(reading._replace(start=unread[tp].start), ids.get(tp.topic), expires_ms)
                if tp in renewed:
                    self._renewal_ms = max(now_ms, self._renewal_ms) + reading.size // _RENEWAL_BYTES_PER_MS
            return {tp: self._age(tp, each, client.clock.wall_ms()) for tp, each in unread.items()}

    def _next_in_turn(self, unread: Mapping[TopicPartition, Unread], now_ms: int) -> dict[TopicPartition, Unread]:
        """Some of the partitions whose readings are outdated, each from where its search has to go on."""
        chosen, size = {}, 0
        for tp in [each for each in self._kept if each in unread]:
            (reading, _, expires_ms), (start, end) = self._kept[tp], unread[tp]
            is_complete = reading.timestamp is not None or reading.offset >= end
            if size < _RENEWAL_BYTES and (start > reading.offset or not is_complete or now_ms >= expires_ms):
                chosen[tp], size = Unread(max(start, reading.offset), end), size + reading.size
                self._kept[tp] = self._kept.pop(tp)
        return {tp: each for tp, each in chosen.items() if each.start < each.end}

    def _age(self, tp: TopicPartition, unread: Unread, now_ms: int) -> tuple[Age, bool]:
        if tp not in self._kept:
            return UNKNOWN, False
        reading = self._kept[tp].reading
        return reading.age(unread, now_ms), unread.start > reading.offset


class RememberedAges:
    """The `GroupAges` of the pages that each user has opened last. They end with the user's session."""

    def __init__(self) -> None:
        self._users: WeakKeyDictionary[ClusterClient, Callable[[str], GroupAges]] = WeakKeyDictionary()

    def of_group(self, client: ClusterClient, group: str) -> GroupAges:
        return self._users.setdefault(client, lru_cache(_GROUPS)(lambda _: GroupAges()))(group)
