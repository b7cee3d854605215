"""A topic's `origin` znode, which Kafka does not have: the topic is a copy, is being filled, or is closed.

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
from odradek.controller.zk.znodes.configs import config_notification
from odradek.controller.zk.znodes.payloads import checked_int, checked_ints, encode_object, parse_object
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.origin_tags import Origin, TopicAncestor, TopicOrigin
from odradek.network.protocol.uuids import ZERO_UUID

logger = logging.getLogger("controller.zk.znodes.origins")


class OriginZnode(NamedTuple):
    origin: Origin
    copy_id: bytes
    """The id of the topic that has the znode."""
    version: int


class OriginChange(NamedTuple):
    topic: str
    topic_id: bytes
    origin: Origin | None
    """None deletes the znode."""
    stored: OriginZnode | None
    """What it replaces."""


def read_origin_znodes(zk: ZnodeAccess, topics: Sequence[str]) -> dict[str, OriginZnode]:
    """Return the current znodes of those topics that have one. Content that cannot be read is logged and left out."""
    zk.sync()
    found = {}
    for topic, item in zip(topics, zk.read_all([origin_path(topic) for topic in topics]), strict=True):
        try:
            if item is not None:
                found[topic] = _decode(item[0], item[1].version, item[1].mtime)
        except (ApiError, KeyError, TypeError, ValueError):
            logger.error("%s cannot be read, so the topic counts as no copy; delete the znode", origin_path(topic))
    return found


def write_origin_znodes(zk: ZnodeAccess, changes: Sequence[OriginChange]) -> list[str]:
    """Make each change and notify all brokers. Returns the topics whose znodes have changed since they were read.

    Raises `ZkError`.
    """
    conflicts = []
    for change, response in zip(changes, zk.session.submit(list(map(_write_of, changes))), strict=True):
        if response.code in (Code.BAD_VERSION, Code.NODE_EXISTS, Code.NO_NODE):
            conflicts.append(change.topic)
        else:
            expect(response, origin_path(change.topic))
    return conflicts


def _write_of(change: OriginChange) -> Multi:
    topic, topic_id, origin, stored = change
    path = origin_path(topic)
    own: WriteOp
    if origin is None:
        own = Delete(path, -1 if stored is None else stored.version)
    else:
        data = _encode(origin, topic_id)
        own = Create(path, data) if stored is None else SetData(path, data, stored.version)
    return Multi((own, Create(*config_notification(f"{paths.TOPIC_CONFIG}/{topic}"), sequential=True)))


def origin_path(topic: str) -> str:
    return f"{paths.topic(topic)}/origin"


def _encode(origin: Origin, copy_id: bytes) -> bytes:
    flat = TopicOrigin.of("", origin)
    return encode_object(
        {
            "version": 1,
            "copy_id": copy_id.hex(),
            "topic_id": flat.origin_id.hex(),
            "ends": flat.ends,
            "complete_ms": flat.complete_ms,
            "checked_ends": flat.checked_ends,
            "may_lack": flat.may_lack,
            "new_starts": flat.new_starts,
            "earlier": [{"topic_id": each.topic_id.hex(), "ends": each.ends} for each in flat.earlier],
            "successor": flat.successor.hex() if origin.is_closed else None,
            "is_early": flat.is_early,
            "has_caught_up": flat.has_caught_up,
            "is_deleted": flat.is_deleted,
            "is_stale": flat.is_stale,
            "peer": flat.peer,
        }
    )


def _decode(data: bytes | None, version: int, modified_ms: int) -> OriginZnode:
    """The fields from `may_lack` on are optional. The znode of a closed topic was last changed to close it."""
    value = parse_object(data) or {}
    flat = TopicOrigin(
        is_copy=True,
        closed_ms=modified_ms,
        origin_id=bytes.fromhex(value["topic_id"]),
        complete_ms=checked_int(value["complete_ms"], "complete_ms"),
        checked_ends=checked_ints(value["checked_ends"], "checked_ends"),
        may_lack=bool(value.get("may_lack")),
        new_starts=checked_ints(value.get("new_starts", []), "new_starts"),
        earlier=[
            TopicAncestor(topic_id=bytes.fromhex(each["topic_id"]), ends=checked_ints(each["ends"], "ends"))
            for each in value.get("earlier", ())
        ],
        successor=bytes.fromhex(value.get("successor") or "") or ZERO_UUID,
        is_early=bool(value.get("is_early")),
        has_caught_up=bool(value.get("has_caught_up")),
        is_deleted=bool(value.get("is_deleted")),
        is_stale=bool(value.get("is_stale")),
        peer=str(value.get("peer", "")),
    )
    if value["ends"] is not None:
        flat.ends = checked_ints(value["ends"], "ends")
    return OriginZnode(flat.to_origin(), bytes.fromhex(value["copy_id"]), version)
