"""``odradek transactions``: look at transactions, and end those that hang."""

from __future__ import annotations

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.terminal.option_types import Milliseconds
from odradek.cli.terminal.output import rows, say, warn
from odradek.client.admin.hanging_transactions import hanging_transactions, transacting_producers
from odradek.client.admin.open_transactions import (
    ONGOING,
    describe_transaction,
    list_transactions,
    open_transactions,
)
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.client.transaction import Transaction, TransactionError
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import TRANSACTION_COORDINATOR
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.write_txn_markers import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
)
from odradek.timer.clock import SystemClock


@click.group("transactions")
def command() -> None:
    """Inspect transactions and abort hanging ones."""


@command.command("list")
@bootstrap_option
@click.option("--state", "states", multiple=True, help="Only these states; repeatable.")
@click.option(
    "--running-longer-than-ms", type=Milliseconds(0), help="Only transactions that have been open for longer than this."
)
def list_(bootstrap_server: str, states: tuple[str, ...], running_longer_than_ms: int | None) -> None:
    """List the transactional ids of all coordinators."""
    found: list[list[object]] = []
    duration_ms = -1 if running_longer_than_ms is None else running_longer_than_ms
    with cluster(bootstrap_server) as client:
        for broker_id in sorted(client.brokers()):
            response = list_transactions(client, broker_id, state_filters=list(states), duration_filter=duration_ms)
            check_code(response.error_code, None)
            for name in response.unknown_state_filters:
                raise CommandError(
                    f"unknown transaction state {name!r}; see `odradek transactions list --help`", exit_code=2
                )
            for state in response.transaction_states:
                found.append([state.transactional_id, broker_id, state.producer_id, state.transaction_state])
    rows(["TransactionalId", "Coordinator", "ProducerId", "TransactionState"], found)


@command.command("describe")
@click.argument("transactional_id")
@bootstrap_option
def describe_(transactional_id: str, bootstrap_server: str) -> None:
    """Show the state, producer and partitions of TRANSACTIONAL_ID."""
    with cluster(bootstrap_server) as client:
        coordinator = client.coordinator(transactional_id, TRANSACTION_COORDINATOR)
        state = describe_transaction(client, transactional_id)
    if state.error_code == ErrorCode.TRANSACTIONAL_ID_NOT_FOUND:
        raise CommandError(
            f"there is no transactional id {transactional_id} (TRANSACTIONAL_ID_NOT_FOUND); `odradek "
            "transactions list` shows the existing ids"
        )
    check_code(state.error_code, None)
    started = None if state.transaction_start_time_ms < 0 else state.transaction_start_time_ms
    facts: dict[str, object] = {
        "CoordinatorId": coordinator.id,
        "TransactionalId": transactional_id,
        "ProducerId": state.producer_id,
        "ProducerEpoch": state.producer_epoch,
        "TransactionState": state.transaction_state,
        "TransactionTimeoutMs": state.transaction_timeout_ms,
        "CurrentTransactionStartTimeMs": started,
        "TransactionDurationMs": None if started is None else SystemClock().wall_ms() - started,
        "TopicPartitions": ",".join(f"{topic.topic}-{p}" for topic in state.topics for p in topic.partitions) or None,
    }
    rows(list(facts), [list(facts.values())])


@command.command("abort")
@bootstrap_option
@click.option("--topic", required=True, help="Topic of the hanging transaction.")
@click.option("--partition", "-p", required=True, type=click.IntRange(0), help="Partition of the hanging transaction.")
@click.option("--start-offset", required=True, type=click.IntRange(0), help="First offset of the open transaction.")
def abort(bootstrap_server: str, topic: str, partition: int, start_offset: int) -> None:
    """Write an abort marker for the hanging transaction that starts at an offset of a partition."""
    with cluster(bootstrap_server) as client:
        found = [
            producer
            for producer in transacting_producers(client, TopicPartition(topic, partition))
            if producer.current_txn_start_offset == start_offset
        ]
        if not found:
            raise CommandError(f"no open transaction of {topic}-{partition} starts at offset {start_offset}")
        marker = WritableTxnMarker(
            producer_id=found[0].producer_id,
            producer_epoch=found[0].producer_epoch,
            transaction_result=False,
            topics=[WritableTxnMarkerTopic(name=topic, partition_indexes=[partition])],
            coordinator_epoch=max(0, found[0].coordinator_epoch),
        )
        response = client.call_leader(topic, partition, WriteTxnMarkersRequest(markers=[marker]))
        check_code(response.markers[0].topics[0].partitions[0].error_code, None)
    producer_id = found[0].producer_id
    say(
        f"Aborted the transaction of producer {producer_id} in {topic}-{partition}.",
        producer_id=producer_id,
        topic=topic,
        partition=partition,
        aborted=True,
    )


@command.command("fence")
@bootstrap_option
@click.option("--prefix", required=True, help="Start of the transactional ids, such as odradek- for Spark's writes.")
@click.option("--topic", help="Only transactions that have written to this topic.")
@click.option("--dry-run", is_flag=True, help="List the transactions without aborting them.")
def _fence(bootstrap_server: str, prefix: str, topic: str | None, dry_run: bool) -> None:
    """Abort open transactions through their coordinators. A producer that is still alive then fails."""
    if not prefix:
        raise click.BadParameter("it must not be empty", param_hint="--prefix")
    found: list[list[object]] = []
    failures = []
    with cluster(bootstrap_server) as client:
        names = [name for each in sorted(client.brokers()) for name in open_transactions(client, each, prefix)]
        for name in sorted(names):
            state = describe_transaction(client, name)
            check_code(state.error_code, None, name)
            topics = [each.topic for each in state.topics]
            if state.transaction_state != ONGOING or (topic is not None and topic not in topics):
                continue
            try:
                if not dry_run:
                    transaction = Transaction(client, client.clock, name, client.request_timeout_ms, by_operator=True)
                    transaction.begin(state.transaction_timeout_ms)
            except TransactionError as error:
                failures.append(str(error))
            else:
                found.append([name, state.producer_id, ",".join(topics), ONGOING if dry_run else "Fenced"])
    rows(["TransactionalId", "ProducerId", "Topics", "State"], found)
    if failures:
        raise CommandError("; ".join(failures))
    if not found:
        warn("no open transaction matches; `odradek transactions list --state Ongoing` shows all")


@command.command("find-hanging")
@bootstrap_option
@click.option("--topic", help="Only this topic.")
@click.option(
    "--max-transaction-timeout-ms",
    default=900_000,
    show_default=True,
    type=Milliseconds(0),
    help="Report transactions that have been open for longer than this.",
)
def find_hanging(bootstrap_server: str, topic: str | None, max_transaction_timeout_ms: int) -> None:
    """Find transactions that are open beyond the maximum transaction timeout and unknown to their coordinator."""
    now = SystemClock().wall_ms()
    with cluster(bootstrap_server) as client:
        partitions = []
        for name, each in sorted(client.metadata([topic] if topic else None).topics.items()):
            check_code(each.error, name)
            partitions += [TopicPartition(name, number) for number in each.partitions]
        found = [
            [
                *tp,
                it.producer_id,
                it.producer_epoch,
                it.coordinator_epoch,
                it.current_txn_start_offset,
                it.last_timestamp,
            ]
            for tp, it in hanging_transactions(client, partitions)
            if now - it.last_timestamp > max_transaction_timeout_ms
        ]
    heads = "Topic Partition ProducerId ProducerEpoch CoordinatorEpoch StartOffset LastTimestamp"
    rows(heads.split(), found)
