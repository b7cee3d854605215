"""The partitions that a request appends to, for the gates that decide before its handler runs."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from odradek.broker.requests.registry import Call
from odradek.controller.topic_names import OFFSETS_TOPIC, TRANSACTION_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey

_MOST_VERSIONS_WITH_ONE_ID: Final = {ApiKey.OFFSET_FETCH: 7, ApiKey.ADD_PARTITIONS_TO_TXN: 3}

Named = Callable[[Call[Any]], Iterable[TopicPartition]]


def produced(call: Call[Any]) -> Iterable[TopicPartition]:
    names = call.broker.metadata_cache.snapshot.topic_names
    for topic in call.request.topic_data:
        name = topic.name or names.get(topic.topic_id, "")
        yield from (TopicPartition(name, each.index) for each in topic.partition_data)


def of_writing_group(call: Call[Any]) -> Iterable[TopicPartition]:
    return [TopicPartition(OFFSETS_TOPIC, call.broker.group_coordinator.partition_for(call.request.group_id))]


def of_transaction(call: Call[Any]) -> Iterable[TopicPartition]:
    request = call.request
    if has_many(call):  # a broker verifies the transactions of many producers, and must not wait for one
        return ()
    is_old = call.header.api_key == ApiKey.ADD_PARTITIONS_TO_TXN
    name = request.v3_and_below_transactional_id if is_old else request.transactional_id
    return [TopicPartition(TRANSACTION_TOPIC, call.broker.txn_coordinator.store.partition_of(name))] if name else ()


def has_many(call: Call[Any]) -> bool:
    """Whether its version names several groups or transactional ids."""
    return call.version > _MOST_VERSIONS_WITH_ONE_ID.get(ApiKey(call.header.api_key), call.version)
