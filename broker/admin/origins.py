"""Reads and changes the origins of topics, and tells this broker's logs which topics are being filled or closed.

| The topic | May become |
|---|---|
| Is no copy | Being filled, or closed |
| Is being filled | No copy; or, with the same origin, being filled or open |
| Is open | Closed, with nothing else changed, because readers rely on its ends |
| Is closed | What it was before; or being filled from any origin, on top of its records |
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.controller.zk.znodes.configs import ConfigConflictError, without_conflict
from odradek.controller.zk.znodes.origins import OriginChange, read_origin_znodes, write_origin_znodes
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.origin_tags import ORIGINAL, Origin
from odradek.platform.traced_lock import TracedLock

if TYPE_CHECKING:
    from odradek.broker.replication.partitions import Partitions
    from odradek.controller.zk.client import ZkClient
    from odradek.log.partition.local.local_log import Mark

logger = logging.getLogger("broker.admin.origins")

_NO_COPY, _FILLING, _OPEN, _CLOSED = "is no copy", "is being filled", "is open to producers", "is closed"


def _only_successor_differs(present: Origin, wanted: Origin) -> bool:
    return present._replace(successor=wanted.successor) == wanted


def _ends_the_move(present: Origin, wanted: Origin) -> bool:
    return present._replace(is_early=False) == wanted


def _has_same_origin(present: Origin, wanted: Origin) -> bool:
    return present.topic_id == wanted.topic_id


def _always(_present: Origin, wanted: Origin) -> bool:
    return True


_CHANGES: Final[Mapping[tuple[str, str], Callable[[Origin, Origin], bool]]] = {
    (_NO_COPY, _FILLING): _always,
    (_NO_COPY, _CLOSED): _only_successor_differs,
    (_FILLING, _NO_COPY): _always,
    (_FILLING, _FILLING): _has_same_origin,
    (_FILLING, _OPEN): _has_same_origin,
    (_OPEN, _OPEN): _ends_the_move,
    (_OPEN, _CLOSED): _only_successor_differs,
    (_CLOSED, _NO_COPY): _only_successor_differs,
    (_CLOSED, _OPEN): _only_successor_differs,
    (_CLOSED, _FILLING): _always,
}
"""The changes of state that are allowed, each with its condition."""
_REFUSALS: Final = {
    _NO_COPY: "is not being filled",
    _FILLING: "is being filled from another topic",
    _OPEN: "is a copy that has been opened",
    _CLOSED: "is closed, and can only be opened as it was or be filled",
}


class OriginAdmin:
    """The origins in ZooKeeper. Its methods wait for ZooKeeper, and take valid topic names."""

    def __init__(
        self, zk: ZkClient, partitions: Partitions, marks: dict[str, Mark], copies: dict[str, tuple[int, ...] | None]
    ) -> None:
        """Take `marks` and `copies` of the logs' environment, to keep them current."""
        self._zk = zk
        self._partitions = partitions
        self._marks = marks
        self._copies = copies
        self._applying = TracedLock()

    def read(self, topics: Sequence[str]) -> dict[str, Origin]:
        """Return the origins of those topics that are copies or closed. Appends that begin from now on obey them."""
        if not topics:
            return {}
        with self._applying:  # else what was read first could be applied last
            found = read_origin_znodes(self._zk, topics)
            for topic in topics:
                origin = found[topic].origin if topic in found else ORIGINAL
                if origin.is_filling or origin.ends:
                    self._copies[topic] = None if origin.is_filling else origin.new_starts or origin.ends
                else:
                    self._copies.pop(topic, None)
                if not origin.is_open:
                    self._marks[topic] = found[topic].copy_id, origin.is_closed
                else:
                    self._marks.pop(topic, None)
        return {topic: each.origin for topic, each in found.items()}

    def read_own(self) -> None:
        """`read` for the topics that have a replica here."""
        self.read(list({each.topic_partition.topic for each in self._partitions.online()}))

    def is_filling(self, topic: str) -> bool:
        """Return whether the topic was being filled when its origin was last read. This does not wait."""
        mark = self._marks.get(topic)
        return mark is not None and not mark[1]

    def await_appends(self, topics: Collection[str]) -> None:
        """Wait for the appends to these topics that have begun. An append reads its mark under the partition's lock."""
        for partition in self._partitions.leaders():
            if partition.topic_partition.topic in topics:
                with partition.lock:
                    pass

    def write(self, origins: Mapping[str, Origin | None], states: dict[str, str]) -> dict[str, ApiError]:
        """Change the origins of topics, with a fixed number of round trips to ZooKeeper. Returns the refusals.

        `states` gets the new state of each topic that has changed its state, in words.
        """
        left = {topic: origin or ORIGINAL for topic, origin in origins.items()}
        refusals: dict[str, ApiError] = {}

        def attempt() -> None:
            nonlocal left
            left = {topic: left[topic] for topic in self._write_once(left, refusals, states)}
            if left:
                raise ConfigConflictError(f"the origin of {min(left)}")

        without_conflict(attempt)
        return refusals

    def _write_once(
        self, origins: Mapping[str, Origin], refusals: dict[str, ApiError], states: dict[str, str]
    ) -> list[str]:
        """Add to `refusals` and `states`, and return the topics whose origins have changed meanwhile."""
        stored = read_origin_znodes(self._zk, list(origins))
        znodes, deleted = self._zk.topics(origins), self._zk.topics_to_delete()
        changes, news = [], {}
        for topic, wanted in origins.items():
            present = stored[topic].origin if topic in stored else ORIGINAL
            if topic in INTERNAL_TOPICS:
                message = f"The internal topic {topic} cannot be filled or closed"
                refusals[topic] = ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, message)
            elif topic not in znodes or topic in deleted:
                refusals[topic] = ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{topic}' does not exist.")
            elif (topic_id := znodes[topic].topic_id) is None:
                message = "A copy needs inter.broker.protocol.version 2.8 or later"
                refusals[topic] = ApiError(ErrorCode.UNSUPPORTED_VERSION, message)
            elif wanted == present:
                continue
            elif refusal := _refusal(present, wanted):
                refusals[topic] = ApiError(ErrorCode.INVALID_REQUEST, f"The topic '{topic}' {refusal}")
            else:
                changes.append(OriginChange(topic, topic_id, None if wanted == ORIGINAL else wanted, stored.get(topic)))
                if _state(wanted) != _state(present):
                    news[topic] = _OPEN if wanted.is_open else _state(wanted)
        conflicts = write_origin_znodes(self._zk, changes)
        for topic in sorted(news.keys() - conflicts):
            logger.info("topic %s %s", topic, news[topic])
            states[topic] = news[topic]
        return conflicts


def _state(origin: Origin) -> str:
    if origin.is_open:
        return _NO_COPY if origin == ORIGINAL else _OPEN
    return _CLOSED if origin.is_closed else _FILLING


def _refusal(present: Origin, wanted: Origin) -> str | None:
    """Why a topic's origin may not change in this way."""
    if wanted.is_closed and (present.is_filling or wanted.is_filling):
        return "cannot be closed while it is being filled"
    condition = _CHANGES.get((_state(present), _state(wanted)))
    return None if condition is not None and condition(present, wanted) else _REFUSALS[_state(present)]
