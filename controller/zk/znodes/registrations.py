"""`/brokers/registrations/N`, which Kafka does not have: how the last run of a broker began, and how it ended.

A broker that reports on its replicas empties the znode in the transaction of its registration, and writes to it when it
stops cleanly. So the znode shows whether the broker's last run was of such a release, and its zxid whether the files of
that broker or ZooKeeper have since gone back to a backup.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from odradek.controller.zk.ops import Create, Delete, SetData, Stat
from odradek.controller.zk.session import RequestTooLargeError
from odradek.controller.zk.znodes.access import UNFENCED, ZnodeAccess
from odradek.controller.zk.znodes.payloads import BrokerInfo, encode_object, parse_object
from odradek.log.topic_partition import TopicPartition

logger = logging.getLogger("controller.zk.znodes.registrations")

REGISTRATIONS = "/brokers/registrations"


class LogEnd(NamedTuple):
    """The leader epoch of a record, and the offset after it."""

    epoch: int
    offset: int


@dataclass(frozen=True, slots=True)
class Registration:
    broker_epoch: int
    stat: Stat
    acknowledged: Mapping[TopicPartition, LogEnd] = field(default_factory=dict)
    """After a clean stop: where the broker, as a leader, had acknowledged records above the high watermark."""


def registration_write(zk: ZnodeAccess, broker: int) -> Create | SetData:
    """Return the request that resets a broker's znode, for the transaction that registers the broker."""
    if zk.exists(_path(broker)):
        return SetData(_path(broker), None)
    zk.create_recursive(REGISTRATIONS, None, fail_if_exists=False)
    return Create(_path(broker))


def read_registrations(zk: ZnodeAccess, brokers: Iterable[int]) -> dict[int, Registration]:
    ids = list(brokers)
    found = zip(ids, zk.read_all([_path(each) for each in ids]), strict=True)
    return {broker: _decode(*item) for broker, item in found if item is not None}


def current_registrations(zk: ZnodeAccess, live: Mapping[int, BrokerInfo], fence: int) -> dict[int, Registration]:
    """Return the registrations of all brokers, live or not.

    Those of brokers that have since registered with another release are deleted.
    """
    found = read_registrations(zk, map(int, filter(str.isdecimal, zk.children(REGISTRATIONS, watch=False))))
    void = [broker for broker, each in found.items() if broker in live and each.broker_epoch < live[broker].epoch]
    zk.fenced([Delete(_path(broker), found.pop(broker).stat.version) for broker in void], fence)
    return found


def record_stop(
    zk: ZnodeAccess, broker: int, broker_epoch: int, acknowledged: Mapping[TopicPartition, LogEnd]
) -> int | None:
    """Record the `acknowledged` log ends of a stopping broker, and return the zxid of the write.

    Returns None if the broker id has been registered again, or the list is too large. Raises `ZkError`.
    """
    found = read_registrations(zk, [broker]).get(broker)
    if found is None or found.broker_epoch != broker_epoch:
        return None
    topics: dict[str, list[list[int]]] = {}
    for (topic, number), end in acknowledged.items():
        topics.setdefault(topic, []).append([number, *end])
    data = encode_object({"version": 1, "broker_epoch": broker_epoch, "acknowledged": topics})
    try:
        zk.fenced([SetData(_path(broker), data, found.stat.version)], UNFENCED)
    except RequestTooLargeError:
        logger.warning("Too many partitions have unreplicated records to list; no election will wait for this broker")
        return None
    found = read_registrations(zk, [broker]).get(broker)
    return found.stat.mzxid if found is not None and found.broker_epoch == broker_epoch else None


def _path(broker: int) -> str:
    return f"{REGISTRATIONS}/{broker}"


def _decode(data: bytes | None, stat: Stat) -> Registration:
    """Decode a registration znode.

    Content that cannot be read counts as none, which only makes the broker's replicas doubt their logs.
    """
    with suppress(AttributeError, KeyError, TypeError, ValueError):
        value = parse_object(data) or {}
        acknowledged = {
            TopicPartition(topic, int(number)): LogEnd(int(epoch), int(offset))
            for topic, rows in value["acknowledged"].items()
            for number, epoch, offset in rows
        }
        return Registration(int(value["broker_epoch"]), stat, acknowledged)
    return Registration(stat.mzxid, stat)
