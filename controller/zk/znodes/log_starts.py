"""A partition's `log_start` znode, which Kafka does not have: a deletion that an absent replica has missed.

The leader writes it. The controller hands it to the next leader that it elects by the replicas' reports, which may be
that replica. Every controller deletes the znode with the topic.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from odradek.controller.zk.ops import Code, Create, GetData, Request, Response, SetData
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import ZnodeAccess
from odradek.controller.zk.znodes.payloads import encode_object, parse_object
from odradek.log.topic_partition import TopicPartition
from odradek.reporting.plurals import counted

logger = logging.getLogger("controller.zk.znodes.log_starts")

_CHANGED_MEANWHILE = Code.BAD_VERSION, Code.NODE_EXISTS
_EXPECTED = Code.OK, Code.NO_NODE, *_CHANGED_MEANWHILE
"""A write finds no znode if the topic has been deleted."""


class LogStart(NamedTuple):
    """The records below `offset` are deleted. None of them has a later leader epoch than `epoch`."""

    topic_id: bytes
    epoch: int
    offset: int


def read_starts(zk: ZnodeAccess, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, LogStart]:
    """Return the recorded log starts of those partitions that have one. Raises `ZkError`.

    A znode that may not be read is left out, so it deletes nothing and holds up no election.
    """
    found = _read(zk, partitions).items()
    return {partition: start for partition, response in found if response.ok and (start := _decode(response.data))}


def write_starts(zk: ZnodeAccess, starts: Mapping[TopicPartition, LogStart]) -> list[TopicPartition]:
    """Record these log starts, except where a later one is stored.

    A later start stays. Returns the partitions that ZooKeeper has refused. Raises `ZkError` if the session fails.
    """
    refused: list[TopicPartition] = []
    while starts:
        found = _read(zk, list(starts))
        writes = {each: write for each, response in found.items() if (write := _write(each, starts[each], response))}
        found.update(_submit(zk, writes))
        refused += (each for each, response in found.items() if response.code not in _EXPECTED)
        starts = {each: starts[each] for each, response in found.items() if response.code in _CHANGED_MEANWHILE}
    return refused


def _write(partition: TopicPartition, start: LogStart, found: Response) -> Request | None:
    data = encode_object({"version": 1, **start._asdict(), "topic_id": start.topic_id.hex()})
    if found.stat is None:
        return Create(start_path(partition), data) if found.code is Code.NO_NODE else None
    stored = _decode(found.data)
    is_later = stored is None or stored.topic_id != start.topic_id or stored < start
    return SetData(start_path(partition), data, found.stat.version) if is_later else None


def _read(zk: ZnodeAccess, partitions: Sequence[TopicPartition]) -> dict[TopicPartition, Response]:
    return _submit(zk, {each: GetData(start_path(each)) for each in partitions})


def _submit(zk: ZnodeAccess, requests: Mapping[TopicPartition, Request]) -> dict[TopicPartition, Response]:
    responses = dict(zip(requests, zk.session.submit(list(requests.values())), strict=True))
    if refused := [each for each, response in responses.items() if response.code not in _EXPECTED]:
        logger.warning(
            "ZooKeeper refuses access to the log start offsets of %s, first %s: %s",
            counted(len(refused), "partition"), start_path(refused[0]), responses[refused[0]].code.name,
        )  # fmt: skip
    return responses


def start_path(partition: TopicPartition) -> str:
    return f"{paths.topic_partition(partition)}/log_start"


def _decode(data: bytes | None) -> LogStart | None:
    """Decode a `log_start` znode. Unreadable content gives None, and so deletes nothing."""
    with suppress(KeyError, TypeError, ValueError):
        value = parse_object(data) or {}
        return LogStart(bytes.fromhex(value["topic_id"]), int(value["epoch"]), int(value["offset"]))
    return None
