"""Reads and changes the origins of topics, and tells this broker's logs which topics are being filled.

| The topic | May become |
|---|---|
| Is no copy | Being filled |
| Is being filled | No copy; or, with the same origin, being filled or open |
| Is open | Nothing else, because readers rely on its ends |
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING

from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.controller.zk.znodes.configs import without_conflict
from odradek.controller.zk.znodes.origins import read_origin_znodes, write_origin_znode
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.origin_tags import Origin
from odradek.platform.traced_lock import TracedLock

if TYPE_CHECKING:
    from odradek.controller.zk.client import ZkClient

logger = logging.getLogger("broker.admin.origins")


class OriginAdmin:
    """The origins in ZooKeeper. Its methods wait for ZooKeeper, and take valid topic names."""

    def __init__(self, zk: ZkClient, filling: dict[str, bytes], copies: set[str]) -> None:
        """Take `filling` and `copies` of the logs' environment, to keep them current."""
        self._zk = zk
        self._filling = filling
        self._copies = copies
        self._applying = TracedLock()

    def read(self, topics: Sequence[str]) -> dict[str, Origin]:
        """Return the origins of those topics that are copies. The logs obey them from now on."""
        if not topics:
            return {}
        with self._applying:  # else what was read first could be applied last
            found = read_origin_znodes(self._zk, topics)
            self._copies.update(found)
            self._copies.difference_update(set(topics) - found.keys())
            for topic in topics:
                if topic in found and found[topic].origin.is_filling:
                    self._filling[topic] = found[topic].copy_id
                else:
                    self._filling.pop(topic, None)
        return {topic: each.origin for topic, each in found.items()}

    def write(self, topic: str, origin: Origin | None) -> None:
        """Mark a topic as being filled, open it, or take the mark back. Raises `ApiError`."""
        if topic in INTERNAL_TOPICS:
            raise ApiError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"The internal topic {topic} cannot be filled")
        without_conflict(partial(self._write_once, topic, origin))

    def _write_once(self, topic: str, origin: Origin | None) -> None:
        stored = read_origin_znodes(self._zk, [topic]).get(topic)
        znode, present = self._zk.topic(topic), stored and stored.origin
        if znode is None or self._zk.topic_marked_for_deletion(topic):
            raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{topic}' does not exist.")
        if znode.topic_id is None:
            raise ApiError(ErrorCode.UNSUPPORTED_VERSION, "A copy needs inter.broker.protocol.version 2.8 or later")
        if origin == present:
            return
        if refusal := _refusal(present, origin):
            raise ApiError(ErrorCode.INVALID_REQUEST, f"The topic '{topic}' {refusal}")
        write_origin_znode(self._zk, topic, znode.topic_id, origin, stored)
        if present is None or origin is None or not origin.is_filling:
            logger.info("topic %s %s", topic, "is being filled" if present is None else "is open to producers")


def _refusal(present: Origin | None, wanted: Origin | None) -> str | None:
    """Why a topic's origin may not change in this way."""
    if present is None:
        return "is not being filled" if wanted is not None and not wanted.is_filling else None
    if not present.is_filling:
        return "is a copy that has been opened"
    return "is being filled from another topic" if wanted is not None and wanted.topic_id != present.topic_id else None
