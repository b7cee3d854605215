"""The requests that every transaction makes, which a processor runs itself unless they are large or may flush."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from odradek.broker.internal_topic_names import TRANSACTION_TOPIC
from odradek.broker.requests.context import BrokerContext
from odradek.broker.turns._cost import may_wait
from odradek.network.protocol.api import ApiKey
from odradek.network.server.inline import Predicate
from odradek.network.server.request import Request

MAX_BYTES: Final = 2 << 10
"""At most about 500 partitions."""


def transaction_predicates(broker: BrokerContext) -> dict[int, Predicate | None]:
    def are_quick(partitions: Iterable[tuple[str, int]]) -> bool:
        log_of = broker.replica_manager.partitions.log_of
        return not any((log := log_of(*each)) is not None and may_wait(log.config) for each in partitions)

    def are_quick_to_store(*transactional_ids: str) -> bool:
        partition_of = broker.txn_coordinator.store.partition_of
        return are_quick((TRANSACTION_TOPIC, partition_of(each)) for each in transactional_ids)

    def add_partitions(request: Request) -> bool:
        if request.size > MAX_BYTES:
            return False
        if request.header.api_version < 4:
            return are_quick_to_store(request.message.v3_and_below_transactional_id)
        return are_quick_to_store(*(each.transactional_id for each in request.message.transactions))

    def end(request: Request) -> bool:
        return request.size <= MAX_BYTES and are_quick_to_store(request.message.transactional_id)

    def write_markers(request: Request) -> bool:
        return request.size <= MAX_BYTES and are_quick(
            (topic.name, index)
            for marker in request.message.markers
            for topic in marker.topics
            for index in topic.partition_indexes
        )

    return {ApiKey.ADD_PARTITIONS_TO_TXN: add_partitions, ApiKey.END_TXN: end, ApiKey.WRITE_TXN_MARKERS: write_markers}
