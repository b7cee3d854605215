"""Transactional ids and their transactions."""

from __future__ import annotations

from functools import partial
from http import HTTPStatus
from typing import Any, NamedTuple

from odradek.broker.console.access import Problem
from odradek.broker.console.question import Question
from odradek.broker.console.reading import ask_each
from odradek.broker.console.words import told
from odradek.client.admin.open_transactions import describe_transaction, describe_transactions, list_transactions
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import TRANSACTION_COORDINATOR, ClusterClient
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.describe_transactions import TransactionState

LASTING_MS = 3_000
"""Healthy producers have shorter transactions open all the time."""
_OPEN = ["Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence"]
_MAX_DESCRIBED = 500
"""Of each coordinator."""


class Lasting(NamedTuple):
    """A transaction that has been open for long enough to hold up consumers."""

    started_ms: int
    id: str
    partitions: frozenset[TopicPartition]

    @property
    def row(self) -> list[Any]:
        return [self.id, self.started_ms]


def lasting(client: ClusterClient) -> list[Lasting]:
    """Those that the user may describe, the oldest first, from the coordinators that respond."""

    def ask(broker_id: int, timeout_ms: int) -> list[TransactionState]:
        listing = list_transactions(client, broker_id, timeout_ms, state_filters=_OPEN, duration_filter=LASTING_MS)
        names = [each.transactional_id for each in listing.transaction_states[:_MAX_DESCRIBED]]
        return (
            describe_transactions(partial(client.call_broker, broker_id, timeout_ms=timeout_ms), names) if names else []
        )

    return sorted(
        Lasting(each.transaction_start_time_ms, each.transactional_id, frozenset(_partitions(each)))
        for states in ask_each(client.brokers(), ask)[0].values()
        for each in states
    )


def _partitions(described: Any) -> list[TopicPartition]:
    return [TopicPartition(each.topic, number) for each in described.topics for number in each.partitions]


def transactions(client: ClusterClient, _question: Question) -> Any:
    """A row for each transactional id: id, producer id, state, coordinator."""
    answers, silent = ask_each(client.brokers(), partial(list_transactions, client))
    found = {
        each.transactional_id: [each.transactional_id, each.producer_id, each.transaction_state, broker_id]
        for broker_id, answer in answers.items()
        for each in answer.transaction_states
    }
    return {"transactions": [row for _, row in sorted(found.items())], "silent": silent}


def transaction(client: ClusterClient, question: Question) -> Any:
    """One transactional id: its producer, and the partitions of the transaction that is open."""
    name = question.text("id")
    found = describe_transaction(client, name)
    if found.error_code:
        error = ErrorCode.of(found.error_code)
        raise Problem(HTTPStatus.NOT_FOUND, error.name, told(error))
    # A coordinator keeps the start of a transaction that has ended.
    started_ms = found.transaction_start_time_ms if found.transaction_state in _OPEN else None
    return {
        "id": name,
        "state": found.transaction_state,
        "producer_id": found.producer_id,
        "producer_epoch": found.producer_epoch,
        "timeout_ms": found.transaction_timeout_ms,
        "started_ms": started_ms,
        "open_ms": None if started_ms is None else max(0, client.clock.wall_ms() - started_ms),
        "coordinator": client.coordinator(name, TRANSACTION_COORDINATOR).id,
        "partitions": _partitions(found),
    }
