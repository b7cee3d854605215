"""Writes that a task or a query may repeat and a reader of committed records sees once.

Each task writes in a transaction of its own, whose transactional id is that of the query and the task's number. With
the records it commits `markers`, offsets of a consumer group of the same name: the number of the batch, and what was
written. The tasks only prepare; the driver commits their transactions when all of them are there. A task that is
repeated first takes over its transactional id, which ends what earlier attempts left and refuses them from then on. It
then sends nothing to the topics whose markers say that the batch is committed, and only counts those rows.

Spark may cut a repeated batch into other tasks, so the driver compares the whole (`replays`) before any commit.
Tasks that are not there any more cannot report, so it writes down their number before it commits the first transaction.

`claims` describes how a write that fails finds the transactions of all its tasks.
"""

from __future__ import annotations

import contextlib
import functools
import logging
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from odradek.client.admin.topics import described_topics
from odradek.client.transaction import Transaction, TransactionError
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.spark_jobs.connector.writing.claims import ClaimedTransaction
from odradek.spark_jobs.connector.writing.markers import (
    Marker,
    as_offsets,
    newest,
    of_living_topics,
    read_markers,
    write_down,
)
from odradek.spark_jobs.connector.writing.replays import (
    NUMBER_CURE,
    OWN_ID_CURE,
    Place,
    Prepared,
    ReplayError,
    given_to,
    may_be_new,
    to_commit,
)
from odradek.spark_jobs.connector.writing.runs import BESIDE_STREAM, is_query_run, run_of
from odradek.spark_jobs.options.write import WriteOptions
from odradek.timer.clock import Clock

logger = logging.getLogger("spark_jobs.connector.writing.effectively_once")

QUERY_ID = "sql.streaming.queryId"
BATCH_ID = "streaming.sql.batchId"
_CONNECT_TAG = "SparkConnect_OperationTag"
_MICRO_BATCH = "cached_remote_relation"


class Begun(NamedTuple):
    """A task's new transaction, and the markers in its group."""

    transaction: Transaction
    stored: list[Marker]
    committed: list[Marker]
    """Those that count for the task's batch."""

    def has_committed(self, topic: str) -> bool:
        return any(each.covers(topic) for each in self.committed)


def place_of(options: WriteOptions, context: Any, *, is_sink: bool = False) -> Place:
    """The place of the task that Spark runs here. Raises ReplayError where nothing names the write."""
    query = context.getLocalProperty(QUERY_ID)
    name = options.write_id
    if query is None and name is None:
        raise ReplayError(
            "odradek.delivery=effectively-once needs odradek.write.id outside a streaming query; reuse an id only to "
            f"retry the same write. {NUMBER_CURE}"
        )
    write = "-".join(part for part in ("odradek", query, name) if part is not None)
    run = run_of(context)
    is_in_function = query is not None and not is_sink and is_query_run(run)
    place = functools.partial(Place, write, task=context.partitionId(), run=run, is_in_function=is_in_function)
    if options.batch_id is not None:
        return place(options.batch_id)
    if query is not None:
        return place(int(context.getLocalProperty(BATCH_ID)), is_sink=is_sink)
    is_connect = _CONNECT_TAG in (context.getLocalProperty("spark.job.tags") or "")
    # The call site is the abbreviated plan, so a micro-batch shows in it only below a shallow one.
    if is_connect and _MICRO_BATCH in (context.getLocalProperty("callSite.long") or ""):
        raise ReplayError(f"odradek.delivery=effectively-once needs a batch id, but this batch has none. {NUMBER_CURE}")
    return place(0, is_ambiguous=is_connect, is_beside_stream=bool(context.getLocalProperty(BESIDE_STREAM)))


def _target(topic_option: str | None) -> str:
    return f"topic {topic_option}" if topic_option else "the topics of the column 'topic'"


def _collision(group: str) -> str:
    """Return the error message for two writes that need the same group, such as `export` and `export-1`."""
    write, _, task = group.rpartition("-")
    return (
        f"the writes {write} and {group} collide, because task {task} of the first and the driver of the second both "
        f"use the group {group}; choose an odradek.write.id that is not another one plus a hyphen and a number"
    )


def begin(client: ClusterClient, clock: Clock, options: WriteOptions, place: Place, token: str | None = None) -> Begun:
    """Take over a task's transactional id, and what it has committed under it.

    With the write's `token`, the driver can abort the transaction. Raises ReplayError when a later batch was committed,
    or when the group holds the marker of another write.
    """
    arguments = client, clock, place.transactional_id, options.coordinator_timeout_ms
    transaction = Transaction(*arguments) if token is None else ClaimedTransaction(*arguments, token, options.write_id)
    transaction.begin(options.transaction_timeout_ms)
    stored = read_markers(client, clock, options, place.transactional_id)
    current = of_living_topics(client, clock, options, [each for each in stored if each.batch >= place.batch])
    if (marker := newest(current)) is not None:
        _check_marker(marker, options, place)
    return Begun(transaction, stored, [each for each in current if not each.tasks])


def _check_marker(marker: Marker, options: WriteOptions, place: Place) -> None:
    """Raise ReplayError if no rows could make this task a replay."""
    if marker.tasks:
        raise ReplayError(_collision(place.transactional_id))
    if marker.batch > place.batch:
        where = f" to topic {marker.topic_option}" if marker.topic_option else ""
        raise ReplayError(
            f"cannot write batch {place.batch}: group {place.transactional_id} shows that batch {marker.batch} is "
            f"already written{where}. The checkpoint was rolled back, or a copy of it has run, or another write has "
            f"the same name. To write this batch and the later ones anyway, {OWN_ID_CURE}"
        )
    if place.is_ambiguous and not options.compare_rows:
        raise may_be_new(place)
    if marker.topic_option not in (None, options.topic or ""):
        raise ReplayError(
            f"{place.batch_name} was committed to {_target(marker.topic_option)}, but these rows are for "
            f"{_target(options.topic)}. Another write has used the same name, perhaps in the same batch or from a "
            f"copy of the checkpoint, or the option topic was changed; {OWN_ID_CURE}"
        )


def mark(client: ClusterClient, clock: Clock, options: WriteOptions, begun: Begun, task: Prepared) -> None:
    """Commit a marker for each topic with the task's transaction.

    One of them must replace an offset: a coordinator tells of an offset that is about to change only where there is
    one, so another attempt could take a transaction that has just been committed for none.
    """
    group = task.place.transactional_id
    if {each.topic for each in begun.stored}.isdisjoint(task.sent):
        write_down(client, clock, options, group, Marker(-1, task.sent[0]))
    topics = described_topics(client, clock, list(task.sent), options.coordinator_timeout_ms)
    written = (
        Marker(task.place.batch, each, task.rows[each], 0, options.topic or "", topics[each].topic_id)
        for each in task.sent
    )
    begun.transaction.commit_offsets(group, as_offsets(written))


def commit(client: ClusterClient, clock: Clock, options: WriteOptions, tasks: Sequence[Prepared]) -> None:
    """On the driver: commit what the topics lack of a batch, and abort the rest. With ReplayError, it commits none."""
    if not any(each.rows or each.committed for each in tasks):
        return
    try:
        wanted = _decided(client, clock, options, tasks)
    except BaseException:
        abort(client, clock, options, tasks)
        raise
    numbers = {each.place.task for each in wanted}
    for task in tasks:
        if task.sent:
            _resumed(client, clock, options, task).end(committed=task.place.task in numbers)


def _decided(client: ClusterClient, clock: Clock, options: WriteOptions, tasks: Sequence[Prepared]) -> list[Prepared]:
    """The tasks to commit, after the driver's marker is stored for them."""
    place = tasks[0].place
    plan = newest(read_markers(client, clock, options, place.write, stable=False))  # no transaction writes it
    before = 0 if plan is None else plan.tasks
    others = (begin(client, clock, options, replace(place, task=number)) for number in range(len(tasks), before))
    surplus = [marker for each in others for marker in each.committed]
    wanted = to_commit(tasks, surplus, plan if before else None, content=options.compare_rows)
    if plan is not None and not plan.tasks:  # a task's marker, which must stay
        _warn_of_collision(place.write)
    elif wanted:
        topics, rows = {topic for each in tasks for topic in each.rows}, given_to(tasks)
        count = before if surplus else len(tasks)
        write_down(client, clock, options, place.write, *(Marker(place.batch, each, rows, count) for each in topics))
    return wanted


@functools.cache
def _warn_of_collision(group: str) -> None:
    logger.warning("%s", _collision(group))


def abort(client: ClusterClient, clock: Clock, options: WriteOptions, tasks: Sequence[Prepared]) -> None:
    """On the driver: abort what tasks have prepared, so that readers need not wait for the transactions' timeout."""
    for task in tasks:
        if task.sent:
            with contextlib.suppress(TransactionError, ApiError, OSError):
                _resumed(client, clock, options, task).end(committed=False)


def _resumed(client: ClusterClient, clock: Clock, options: WriteOptions, task: Prepared) -> Transaction:
    transaction = Transaction(client, clock, task.place.transactional_id, options.coordinator_timeout_ms)
    transaction.resume(task.producer_id, task.producer_epoch)
    return transaction
