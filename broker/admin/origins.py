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
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.controller.zk.znodes.configs import ConfigConflictError, without_conflict
from odradek.controller.zk.znodes.origins import OriginChange, read_origin_znodes, write_origin_znodes
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.origin_tags import ORIGINAL, Closed, Filling, Gapped, Opened, Origin, Original
from odradek.platform.traced_lock import TracedLock

if TYPE_CHECKING:
    from odradek.broker.replication.partitions import Partitions
    from odradek.controller.zk.client import ZkClient
    from odradek.log.partition.local.local_log import Mark

logger = logging.getLogger("broker.admin.origins")

_NO_COPY, _FILLING, _OPEN, _CLOSED = "is no copy", "is being filled", "is open to producers", "is closed"
_STATES: Final = {Original: _NO_COPY, Filling: _FILLING, Gapped: _FILLING, Opened: _OPEN, Closed: _CLOSED}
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
                if origin.is_filling or origin.opened:
                    self._copies[topic] = origin.opened.first_new if origin.opened else None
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

    def await_appends(self, topics: Collection[str]) -> None:
        """Wait for the appends to these topics that have begun. An append reads its mark under the partition's lock."""
        for partition in self._partitions.leaders():
            if partition.topic_partition.topic in topics:
                with partition.lock:
                    pass

    def write(self, origins: Mapping[str, Origin], states: dict[str, str]) -> dict[str, ApiError]:
        """Change the origins of topics, with a fixed number of round trips to ZooKeeper. Returns the refusals.

        `states` gets the new state of each topic that has changed its state, in words.
        """
        left = origins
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
                message = f"The topic '{topic}' has no id yet. Upgrade the controller, which then gives it one."
                refusals[topic] = ApiError(ErrorCode.UNSUPPORTED_VERSION, message)
            elif wanted == present:
                continue
            elif not _may_become(present, wanted):
                message = f"The topic '{topic}' {_refusal(present, wanted)}"
                refusals[topic] = ApiError(ErrorCode.INVALID_REQUEST, message)
            else:
                changes.append(OriginChange(topic, topic_id, None if wanted == ORIGINAL else wanted, stored.get(topic)))
                if (state := _STATES[type(wanted)]) != _STATES[type(present)]:
                    news[topic] = _OPEN if wanted.is_open else state
        conflicts = write_origin_znodes(self._zk, changes)
        for topic in sorted(news.keys() - conflicts):
            logger.info("topic %s %s", topic, news[topic])
            states[topic] = news[topic]
        return conflicts


def _may_become(present: Origin, wanted: Origin) -> bool:
    """The table at the top of this module."""
    match present, wanted:
        case (Original() | Closed(), Filling() | Gapped()) | (Filling() | Gapped(), Original()):
            return True
        case Filling() | Gapped(), Filling() | Gapped() | Opened():
            return wanted.topic_id == present.topic_id
        case (Original() | Opened() as state, Closed(before)) | (Closed(before), Original() | Opened() as state):
            return state == before
        case Opened() as opened, Opened():
            return wanted == replace(opened, is_early=False)
    return False


def _refusal(present: Origin, wanted: Origin) -> str:
    if wanted.is_closed and present.is_filling:
        return "cannot be closed while it is being filled"
    return _REFUSALS[_STATES[type(present)]]
