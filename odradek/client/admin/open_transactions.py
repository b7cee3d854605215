"""Lists and describes transactions, and tells a reader that one is in its way."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, TypeVar

from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import TRANSACTION_COORDINATOR, ClusterClient
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.describe_producers import (
    DescribeProducersRequest,
    PartitionResponse,
    TopicRequest,
)
from odradek.network.protocol.messages.describe_transactions import DescribeTransactionsRequest, TransactionState
from odradek.network.protocol.messages.list_transactions import ListTransactionsRequest, ListTransactionsResponse
from odradek.reporting.plurals import first_few

ONGOING = "Ongoing"
LASTING_MS = 5_000
"""A reader that follows a topic mentions only a transaction that has held it for this long."""
_NAMED_PARTITIONS = 5
_NAMED_HOLDERS = 100
"""For how many partitions the transaction is looked up, each with a request."""

_Partition = TypeVar("_Partition", bound=tuple[str, int])


def list_transactions(
    client: ClusterClient, broker_id: int, timeout_ms: int | None = None, **filters: Any
) -> ListTransactionsResponse:
    """A coordinator's transactional ids that pass the request's `filters`. The response keeps its error code."""
    response: ListTransactionsResponse = client.call_broker(broker_id, ListTransactionsRequest(**filters), timeout_ms)
    return response


def describe_transactions(call: Callable[[Request], Any], names: list[str]) -> list[TransactionState]:
    """The states of these transactional ids, each with its error code. `call` must reach their coordinator."""
    return list(call(DescribeTransactionsRequest(transactional_ids=names)).transaction_states)


def describe_transaction(client: ClusterClient, name: str) -> TransactionState:
    """The state of one transactional id, with its error code."""
    return describe_transactions(partial(client.call_coordinator, name, TRANSACTION_COORDINATOR), [name])[0]


def open_transactions(client: ClusterClient, broker_id: int, prefix: str, timeout_ms: int | None = None) -> list[str]:
    """The sorted transactional ids with this prefix that the client may describe. Raises ApiError and OSError."""
    response = list_transactions(client, broker_id, timeout_ms, state_filters=[ONGOING])
    if response.error_code:
        raise ApiError(ErrorCode.of(response.error_code), f"broker {broker_id} cannot list its transactions")
    names = (each.transactional_id for each in response.transaction_states)
    return sorted(name for name in names if name.startswith(prefix))


def stop_notice(offsets: Mapping[_Partition, int], option: str) -> str:
    """Says that a read goes no further than these offsets. `option` is the reader's way to read uncommitted records."""
    return (
        f"the read stops at an open transaction in {_places(offsets)}; later records can be read once it ends, or "
        f"with {option}"
    )


def name_holders(client: ClusterClient, stable_offsets: Mapping[TopicPartition, int]) -> list[str]:
    """A sentence for each transaction that begins at one of these offsets, with its id if the client may learn it."""
    producers: dict[TopicPartition, int] = {}
    names: dict[int, str] = {}
    with contextlib.suppress(ApiError, OSError, UnsupportedVersion):
        for partition, offset in sorted(stable_offsets.items())[:_NAMED_HOLDERS]:
            for each in describe_producers(client, partition).active_producers:
                if each.current_txn_start_offset == offset:
                    producers[partition] = each.producer_id
        wanted = sorted(set(producers.values()))
        for broker_id in client.brokers() if producers else ():
            states = list_transactions(client, broker_id, producer_id_filters=wanted).transaction_states
            names |= {each.producer_id: each.transactional_id for each in states}
    held: dict[str, dict[TopicPartition, int]] = {}
    for partition, offset in stable_offsets.items():
        holder = "an open transaction"
        if (producer := producers.get(partition)) is not None:
            holder = f"the open transaction {names.get(producer, f'of producer {producer}')}"
        held.setdefault(holder, {})[partition] = offset
    return [f"{holder} holds back {_places(offsets)}" for holder, offsets in sorted(held.items())]


def describe_producers(client: ClusterClient, partition: TopicPartition) -> PartitionResponse:
    """The leader's response, with its error code."""
    topic = TopicRequest(name=partition.topic, partition_indexes=[partition.partition])
    found: PartitionResponse = (
        client.call_leader(*partition, DescribeProducersRequest(topics=[topic])).topics[0].partitions[0]
    )
    return found


def _places(offsets: Mapping[_Partition, int]) -> str:
    places = [f"{topic}-{number} at offset {offset}" for (topic, number), offset in sorted(offsets.items())]
    return first_few(places, _NAMED_PARTITIONS)
