"""Writes that a task or a query may repeat and a reader of committed records sees once.

Each task writes in a transaction of its own, whose transactional id is that of the query and the task's number. With
the records it commits a marker, an offset of a consumer group of the same name: the number of the batch, and what was
written. The tasks only prepare; the driver commits their transactions when all of them are there. A task that is
repeated first takes over its transactional id, which ends what earlier attempts left and refuses them from then on; if
the marker then says that the batch is committed, it compares the rows that it was given with what the marker says, and
writes nothing.

Rows are kept apart by task, so a batch that is repeated must be cut into tasks in the same way. That is checked before
anything is committed: by the number and a checksum of the rows of every task that is repeated; and, as tasks that are
not there any more can't tell, by the number of tasks, which the driver writes down (in a group of the query's name)
before it commits the first transaction.

`claims` describes how a write that fails finds the transactions of all its tasks.
"""

from __future__ import annotations

import contextlib
import functools
import json
import logging
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import pyarrow as pa

from odradek.client.transaction import Transaction, TransactionError
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.group_offsets import Committed, commit_offsets, fetch_offsets
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.spark_jobs._settings.options import Partition
from odradek.spark_jobs._settings.write_options import WriteOptions
from odradek.spark_jobs._writing.claims import ClaimedTransaction
from odradek.spark_jobs._writing.runs import BESIDE_STREAM, run_of
from odradek.spark_jobs.encode import records as enc
from odradek.spark_jobs.encode.encoder import Slices
from odradek.timer.clock import Clock, pause
from odradek.timer.plurals import counted

logger = logging.getLogger("spark_jobs.producer")

QUERY_ID = "sql.streaming.queryId"
BATCH_ID = "streaming.sql.batchId"
_BACKOFF_MS = 20
_MIX = np.uint64(0x9E3779B97F4A7C15)
_SHIFT = np.uint64(29)
_CURE = "rerun the query with the same options and plan as in its last run"
_CONNECT_TAG = "SparkConnect_OperationTag"
_MICRO_BATCH = "cached_remote_relation"
_NUMBER_CURE = (
    "Spark does not tell a write in foreachBatch its batch under Spark Connect or in another thread: there, set "
    "odradek.batch.id to the batch id and odradek.write.id to a name that is unique to the write and the checkpoint"
)
_OWN_ID_CURE = "give this write its own odradek.write.id"


class ReplayError(Exception):
    """A batch that is repeated does not hold what its first run wrote: nothing of it is committed."""


@dataclass(frozen=True, slots=True)
class Marker:
    """What a task, or the driver, last committed, and which topic the offset is kept under.

    The offset is that of the next batch, so 0 is the place of a marker before there is one.
    """

    batch: int
    topic: str
    records: int = 0
    checksum: int = 0
    tasks: int = 0
    """Only the driver's marker has any."""
    topic_option: str | None = None
    """Of a task's write: empty if the rows name their topics, and None if an earlier release has written the marker."""

    def text(self) -> str:
        """As metadata of an offset, which `odradek.client._bookkeeping` must recognize.

        Earlier releases fail on a fourth key but ignore a task's `tasks`, so that is where the topic option goes.
        """
        tasks = self.tasks if self.topic_option is None else {"topic": self.topic_option}
        return json.dumps({"records": self.records, "checksum": self.checksum, "tasks": tasks})


def _parsed(topic: str, stored: Committed) -> Marker:
    fields = json.loads(stored.metadata)
    if isinstance(fields.get("tasks"), dict):
        fields["topic_option"] = fields.pop("tasks")["topic"]
    return Marker(stored.offset - 1, topic, **fields)


@dataclass(frozen=True, slots=True)
class Place:
    """Which task of which batch this is."""

    write: str
    batch: int
    task: int
    is_ambiguous: bool = False
    """A write through Spark Connect without `odradek.batch.id`: it may be a repeated job or the next micro-batch."""
    is_beside_stream: bool = False
    """The same doubt about a write from a thread without a batch number, while a stream is active."""
    is_sink: bool = False
    """A stream's own sink, which is the only write of its batch."""
    run: str | None = None
    """Tells a query's restarts apart."""

    @property
    def transactional_id(self) -> str:
        """Of the task, whatever its attempt; its consumer group has the same name."""
        return f"{self.write}-{self.task}"


@dataclass(frozen=True, slots=True)
class Prepared:
    """What a task hands to the driver: a transaction to commit, unless it had nothing to write."""

    place: Place
    producer_id: int = -1
    producer_epoch: int = -1
    topic: str | None = None


def place_of(options: WriteOptions, context: Any, *, is_sink: bool = False) -> Place:
    """The place of the task that Spark runs here. Raises ReplayError where nothing names the write."""
    query = context.getLocalProperty(QUERY_ID)
    name = options.write_id
    if query is None and name is None:
        raise ReplayError(
            "odradek.delivery=effectively-once needs odradek.write.id outside a streaming query; reuse an id only to "
            f"retry the same write. {_NUMBER_CURE}"
        )
    write = "-".join(part for part in ("odradek", query, name) if part is not None)
    place = functools.partial(Place, write, task=context.partitionId(), run=run_of(context))
    if options.batch_id is not None:
        return place(options.batch_id)
    if query is not None:
        return place(int(context.getLocalProperty(BATCH_ID)), is_sink=is_sink)
    is_connect = _CONNECT_TAG in (context.getLocalProperty("spark.job.tags") or "")
    # The call site is the abbreviated plan, so a micro-batch shows in it only below a shallow one.
    if is_connect and _MICRO_BATCH in (context.getLocalProperty("callSite.long") or ""):
        raise ReplayError(
            f"odradek.delivery=effectively-once needs a batch id, but this batch has none. {_NUMBER_CURE}"
        )
    return place(0, is_ambiguous=is_connect, is_beside_stream=bool(context.getLocalProperty(BESIDE_STREAM)))


class Rows:
    """Number and checksum of a task's rows, whatever their order: topic, key and value."""

    def __init__(self, topic: str | None) -> None:
        self._topic = topic
        self.records = 0
        self.checksum = 0

    def add(self, table: pa.RecordBatch) -> None:
        """Count these rows too."""
        columns = {name.lower(): table.column(index) for index, name in enumerate(table.schema.names)}
        found = np.full(table.num_rows, zlib.crc32((self._topic or "").encode()), np.uint64)
        for name in ("key", "value", *(("topic",) if self._topic is None else ())):
            hashes = np.full(table.num_rows, -1, np.int64)
            if name in columns:
                slices = Slices.of(columns[name])
                enc.hash_keys(slices.data, slices.edges, hashes)
            found = (found * _MIX) ^ hashes.astype(np.uint64)
            found ^= found >> _SHIFT
        self.records += table.num_rows
        self.checksum = (self.checksum + int((found * _MIX).sum(dtype=np.uint64))) & (2**63 - 1)

    def check(self, marker: Marker, place: Place, *, content: bool) -> None:
        """Raise ReplayError unless these are the rows that the marker tells of.

        Equal checksums prove that. Without `content`, equal counts suffice unless something points to another write.
        """
        what = f"task {place.task} of batch {place.batch} ({place.write})"
        is_same = (self.records, self.checksum) == (marker.records, marker.checksum)
        may_be_new = f"{what} was already committed, and these rows may be new ones. {_NUMBER_CURE}"
        if place.is_ambiguous and not (content and is_same):
            raise ReplayError(f"{may_be_new}. To repeat a batch job outside foreachBatch, set odradek.batch.id to 0")
        if is_same:
            return
        if place.is_beside_stream:
            raise ReplayError(may_be_new)
        if marker.topic_option not in (None, self._topic or ""):
            raise ReplayError(
                f"{what} was committed to {_target(marker.topic_option)}, but these rows are for "
                f"{_target(self._topic)}. Another write has used the same name, perhaps in the same batch or from a "
                f"copy of the checkpoint, or the option topic was changed; {_OWN_ID_CURE}"
            )
        if self.records != marker.records:
            raise ReplayError(
                f"{what} was committed with {counted(marker.records, 'record')} but replayed with "
                f"{self.records}. If these are new rows, {_OWN_ID_CURE}; otherwise {_CURE}"
            )
        if not content:
            return
        # Anywhere else, these may be the rows of a second write, which `count` would drop.
        if place.is_sink and marker.topic_option:
            cure = (
                f"If its rows differ from run to run (uuid(), rand()), set odradek.replay.check=count to compare only "
                f"the row count; otherwise {_CURE}"
            )
        else:
            cure = (
                f"If these are new rows, {_OWN_ID_CURE}; otherwise {_CURE}. For rows that differ from run to run "
                "(uuid(), rand()), see 'Effectively once' in the manual"
            )
        raise ReplayError(f"{what} was committed and is replayed with different rows. {cure}")


def _target(topic_option: str | None) -> str:
    return f"topic {topic_option}" if topic_option else "the topics of the column 'topic'"


def _collision(group: str) -> str:
    """A task's group has the name of the driver's group of another write, such as `export` and `export-1`."""
    write, _, task = group.rpartition("-")
    return (
        f"the writes {write} and {group} collide, because task {task} of the first and the driver of the second both "
        f"use the group {group}; choose an odradek.write.id that is not another one plus a hyphen and a number"
    )


def last_marker(
    client: ClusterClient, clock: Clock, options: WriteOptions, group: str, *, stable: bool = True
) -> Marker | None:
    """The newest marker that is committed under a group; if `stable`, once no transaction is about to change it.

    Raises ApiError, also when that lasts longer than kafka.max.block.ms, and OSError.
    """
    deadline = clock.monotonic_ms() + options.coordinator_timeout_ms
    while True:
        places: dict[Partition, Committed] = {}
        try:
            places = fetch_offsets(client, group, stable=stable)
            wrong = {each.error for each in places.values()} - {ErrorCode.NONE}
        except ApiError as error:
            wrong = {error.code}
        if not wrong:
            break
        code = min(wrong, key=lambda each: each.retriable)
        if not code.retriable or clock.monotonic_ms() >= deadline:
            raise ApiError(code, f"cannot read the commit markers of group {group}")
        waited_ms = clock.monotonic_ms() - deadline + options.coordinator_timeout_ms
        client.waits.note(f"the commit markers of group {group}", code.name, waited_ms)
        pause(clock, _BACKOFF_MS)
    found = [_parsed(topic, each) for (topic, _), each in places.items() if each.offset >= 0 and each.metadata]
    return max(found, key=lambda marker: (marker.batch, not marker.tasks), default=None)


def begin(
    client: ClusterClient, clock: Clock, options: WriteOptions, place: Place, token: str | None = None
) -> tuple[Transaction, Marker | None]:
    """Take over a task's transactional id, and what it has committed under it.

    With the write's `token`, the driver can abort the transaction. Raises ReplayError when a later batch was committed,
    or when the group holds the marker of another write.
    """
    arguments = client, clock, place.transactional_id, options.coordinator_timeout_ms
    transaction = Transaction(*arguments) if token is None else ClaimedTransaction(*arguments, token, options.write_id)
    transaction.begin(options.transaction_timeout_ms)
    marker = last_marker(client, clock, options, place.transactional_id)
    if marker is not None and marker.tasks and marker.batch >= place.batch:
        raise ReplayError(_collision(place.transactional_id))
    if marker is not None and marker.batch > place.batch:
        where = f" to topic {marker.topic_option}" if marker.topic_option else ""
        raise ReplayError(
            f"cannot write batch {place.batch}: group {place.transactional_id} shows that batch {marker.batch} is "
            f"already written{where}. The checkpoint was rolled back, or a copy of it has run, or another write has "
            f"the same name. To write this batch and the later ones anyway, {_OWN_ID_CURE}"
        )
    return transaction, marker


def mark(client: ClusterClient, transaction: Transaction, last: Marker | None, written: Marker) -> None:
    """Commit a marker with the transaction, in the place of the last one.

    The first one gets a place before: a coordinator tells of an offset that is about to change only where there is one,
    so another attempt could take a transaction that has just been committed for none.
    """
    if last is None:
        write_down(client, transaction.transactional_id, Marker(-1, written.topic))
    topic = written.topic if last is None else last.topic
    transaction.commit_offset(transaction.transactional_id, (topic, 0), written.batch + 1, written.text())


def commit(client: ClusterClient, clock: Clock, options: WriteOptions, tasks: Sequence[Prepared]) -> None:
    """On the driver: commit the transactions of all tasks. Raises ReplayError and commits none, if the batch was
    partly committed by a run with more tasks."""
    prepared = [task for task in tasks if task.topic is not None]
    if not prepared:
        return
    first = prepared[0]
    known = last_marker(client, clock, options, first.place.write, stable=False)  # no transaction writes it
    before = 0 if known is None else known.tasks
    try:
        for number in range(len(tasks), before):
            place = Place(first.place.write, first.place.batch, number)
            _, marker = begin(client, clock, options, place)
            if marker is not None and marker.batch == place.batch:
                raise ReplayError(
                    f"batch {place.batch} ({place.write}) is replayed in {counted(len(tasks), 'task')}, "
                    f"but task {number} of {before} was already committed; {_CURE}"
                )
        if known is not None and not known.tasks:  # a task's marker, which must stay
            _warn_of_collision(first.place.write)
        elif before != len(tasks):
            assert first.topic is not None
            write_down(client, first.place.write, Marker(first.place.batch, first.topic, tasks=len(tasks)))
    except BaseException:
        abort(client, clock, options, tasks)
        raise
    for task in prepared:
        _resumed(client, clock, options, task).end(committed=True)


@functools.cache
def _warn_of_collision(group: str) -> None:
    logger.warning("%s", _collision(group))


def abort(client: ClusterClient, clock: Clock, options: WriteOptions, tasks: Sequence[Prepared]) -> None:
    """On the driver: abort what tasks have prepared, so that readers need not wait for the transactions' timeout."""
    for task in tasks:
        if task.topic is not None:
            with contextlib.suppress(TransactionError, ApiError, OSError):
                _resumed(client, clock, options, task).end(committed=False)


def _resumed(client: ClusterClient, clock: Clock, options: WriteOptions, task: Prepared) -> Transaction:
    transaction = Transaction(client, clock, task.place.transactional_id, options.coordinator_timeout_ms)
    transaction.resume(task.producer_id, task.producer_epoch)
    return transaction


def write_down(client: ClusterClient, group: str, marker: Marker) -> None:
    """Commit a marker without a transaction. Raises ApiError and OSError."""
    place = (marker.topic, 0)
    code = commit_offsets(client, group, {place: (marker.batch + 1, marker.text())})[place]
    if code is not ErrorCode.NONE:
        raise ApiError(code, f"cannot store the number of tasks in group {group}")
