"""Finds the transactions that are open in a partition, although no coordinator will end them."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from odradek.client.admin.open_transactions import describe_producers, describe_transactions, list_transactions
from odradek.client.refusals import check_code
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_producers import ProducerState
from odradek.network.protocol.messages.list_transactions import ListTransactionsResponse
from odradek.timer.polling import wait_until


def transacting_producers(client: ClusterClient, partition: TopicPartition) -> list[ProducerState]:
    """The producers that have an open transaction in a partition. Raises `CommandError`."""
    answer = describe_producers(client, partition)
    check_code(answer.error_code, answer.error_message, str(partition))
    return [each for each in answer.active_producers if each.current_txn_start_offset >= 0]


def hanging_transactions(
    client: ClusterClient, partitions: Iterable[TopicPartition]
) -> list[tuple[TopicPartition, ProducerState]]:
    """The open transactions of these partitions that no coordinator reports. Raises `CommandError`."""
    opened = [(tp, each) for tp in partitions for each in transacting_producers(client, tp)]
    known = _coordinated(client) if opened else set()
    return [
        (tp, again)
        for tp, each in opened
        if (each.producer_id, tp) not in known
        for again in transacting_producers(client, tp)  # it may have ended before its coordinator was asked
        if again.current_txn_start_offset == each.current_txn_start_offset
    ]


def _coordinated(client: ClusterClient) -> set[tuple[int, TopicPartition]]:
    """The producer id and each partition of the transactions that the coordinators have not completed."""

    def has_loaded(broker_id: int) -> bool:
        listed[broker_id] = list_transactions(client, broker_id)
        return listed[broker_id].error_code != ErrorCode.COORDINATOR_LOAD_IN_PROGRESS

    listed: dict[int, ListTransactionsResponse] = {}
    known: set[tuple[int, TopicPartition]] = set()
    for broker_id in client.brokers():
        wait_until(partial(has_loaded, broker_id), client.clock, client.request_timeout_ms)
        check_code(listed[broker_id].error_code, None, f"the transactions of broker {broker_id}")
        names = [state.transactional_id for state in listed[broker_id].transaction_states]
        for state in describe_transactions(partial(client.call_broker, broker_id), names) if names else ():
            known |= {(state.producer_id, TopicPartition(it.topic, p)) for it in state.topics for p in it.partitions}
    return known
