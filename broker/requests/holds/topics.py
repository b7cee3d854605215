"""Holds for topics that are being created, and for partitions that this broker has not been told of.

The second kind is the only hold for which the broker knows of no work under way. Another broker may announce a new
partition first. If the leader then refused a producer's first batch and accepted the second, the first would be lost
(KAFKA-15591), and so would any batch with `acks=0` or of a producer that does not retry.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.admin.topics import Charge, free
from odradek.broker.cluster.metadata_cache import MetadataCache, MetadataSnapshot
from odradek.broker.requests.checks.audit import change, record
from odradek.broker.requests.hold_limits import memo_of
from odradek.broker.requests.parking import Wait
from odradek.broker.requests.registry import Call
from odradek.controller.topic_names import INTERNAL_TOPICS, topic_name_fault
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.network.server.requests.request import Request

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext

_CREATION: Final = "creation"
"""All creations share this key, because all are late while there is no controller."""


def create_and_hold(call: Call[Any], topics: Collection[str], charge: Charge = free) -> dict[str, ErrorCode] | None:
    """Create missing topics, once for each request. Returns their errors, or None if the request is held.

    It waits for any creation under way, whoever has begun it, but not for a deletion. The controller describes a new
    topic when its partitions have their leaders.
    """
    broker, is_described = call.broker, call.broker.metadata_cache.contains_topic
    if (earlier := memo_of(call.raw, dict)) is not None:
        return {name: earlier.get(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION) for name in topics}
    results, awaited = {}, {}
    for name in topics:
        results[name], creation = broker.auto_topic_creation.begin(name, charge)
        if creation.is_new and results[name] is ErrorCode.LEADER_NOT_AVAILABLE:
            record(call, [change("create", "topic", name, ErrorCode.NONE, automatic=True)])
        if creation.is_under_way:
            awaited[name] = creation
    if len(awaited) < len(results):
        broker.holds.wake(_CREATION)  # other requests may have joined an attempt that came to nothing
    if not awaited or call.throttle_time_ms:  # a client over its quota has to wait anyway
        return results
    causes = {_CREATION: lambda: all(is_described(name) or not each.is_under_way for name, each in awaited.items())}
    return None if broker.holds.hold(call.raw, causes, memo=results) else results


def is_known(snapshot: MetadataSnapshot, topic: str | bytes, index: int) -> bool:
    """Whether the metadata has the partition. `topic` is a name or an id."""
    name = topic if isinstance(topic, str) else snapshot.topic_names.get(topic, "")
    return index in snapshot.topics.get(name, ())


def news_wait(
    broker: BrokerContext, request: Request, partitions: Iterable[tuple[str | bytes, int]], sender: Hashable = None
) -> Wait | None:
    """The hold of a request for these unknown partitions. It does not wait for those that cannot exist.

    One partition stands for its topic, since new ones are described together. Each API has its own keys, so a monitor
    that asks for the offsets of a missing topic does not suspend the holds of its next producers.
    """
    causes = {
        (request.header.api_key, topic): partial(_is_known_now, broker.metadata_cache, topic, index)
        for topic, index in partitions
        if index >= 0 and (topic_name_fault(topic) is None if isinstance(topic, str) else topic != ZERO_UUID)
    }
    return broker.holds.wait(request, causes, sender=sender)


def _is_known_now(cache: MetadataCache, topic: str | bytes, index: int) -> bool:
    return is_known(cache.snapshot, topic, index)


def on_described(broker: BrokerContext, partitions: Collection[TopicPartition]) -> None:
    """Wake the requests that may have waited for this UpdateMetadata request, also those for a coordinator."""
    holds, snapshot = broker.holds, broker.metadata_cache.snapshot
    holds.reinstate(_CREATION)
    holds.wake(_CREATION)
    for topic in dict.fromkeys(each.topic for each in partitions):
        for key in ((ApiKey.PRODUCE, topic), (ApiKey.PRODUCE, snapshot.topic_id(topic)), (ApiKey.LIST_OFFSETS, topic)):
            holds.wake(key)
    for each in partitions:
        if each.topic in INTERNAL_TOPICS:
            holds.wake(each)
