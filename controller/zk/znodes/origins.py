"""A topic's `origin` znode, which Kafka does not have: the topic is a copy, and may still be being filled.

Every controller deletes the znode with the topic. A change comes with the notification for the topic's configs, at
which Apache Kafka merely reads those again.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import NamedTuple

from odradek.controller.zk.ops import Code, Create, Delete, Multi, SetData, WriteOp
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import ZnodeAccess, expect
from odradek.controller.zk.znodes.configs import ConfigConflictError, config_notification
from odradek.controller.zk.znodes.payloads import checked_int, checked_ints, encode_object, parse_object
from odradek.network.protocol.origin_tags import Origin

logger = logging.getLogger("controller.zk.znodes.origins")


class OriginZnode(NamedTuple):
    origin: Origin
    copy_id: bytes
    """The id of the topic that has the znode."""
    version: int


def read_origin_znodes(zk: ZnodeAccess, topics: Sequence[str]) -> dict[str, OriginZnode]:
    """Return the current znodes of those topics that have one. Content that cannot be read is logged and left out."""
    zk.sync()
    found = {}
    for topic, item in zip(topics, zk.read_all([_path(topic) for topic in topics]), strict=True):
        try:
            if item is not None:
                found[topic] = _decode(item[0], item[1].version)
        except (KeyError, TypeError, ValueError):
            logger.error("%s cannot be read, so the topic counts as no copy; delete the znode", _path(topic))
    return found


def write_origin_znode(
    zk: ZnodeAccess, topic: str, topic_id: bytes, origin: Origin | None, stored: OriginZnode | None
) -> None:
    """Replace the `stored` znode, or without an origin delete it, and notify all brokers.

    Raises `ConfigConflictError` if it has changed since it was read, and `ZkError`.
    """
    path = _path(topic)
    own: WriteOp
    if origin is None:
        own = Delete(path, -1 if stored is None else stored.version)
    else:
        fields = {"copy_id": topic_id.hex(), **origin._asdict(), "topic_id": origin.topic_id.hex()}
        data = encode_object({"version": 1, **fields})
        own = Create(path, data) if stored is None else SetData(path, data, stored.version)
    notification = Create(*config_notification(f"{paths.TOPIC_CONFIG}/{topic}"), sequential=True)
    (response,) = zk.session.submit([Multi((own, notification))])
    if response.code in (Code.BAD_VERSION, Code.NODE_EXISTS, Code.NO_NODE):
        raise ConfigConflictError(path)
    expect(response, path)


def _path(topic: str) -> str:
    return f"{paths.topic(topic)}/origin"


def _decode(data: bytes | None, version: int) -> OriginZnode:
    value = parse_object(data) or {}
    ends = None if value["ends"] is None else tuple(checked_ints(value["ends"], "ends"))
    complete_ms = checked_int(value["complete_ms"], "complete_ms")
    checked_ends = tuple(checked_ints(value["checked_ends"], "checked_ends"))
    origin = Origin(bytes.fromhex(value["topic_id"]), ends, complete_ms, checked_ends)
    return OriginZnode(origin, bytes.fromhex(value["copy_id"]), version)
