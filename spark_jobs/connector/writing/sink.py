"""The ``odradek`` sink: rows with key, value, headers, topic and partition become records, at least once or
effectively once (see `effectively_once`).

Columns are those of Spark's Kafka sink; others are ignored, except ``timestamp`` with the option
``includeTimestamp``. Writing is by Arrow batches on the executors; a task that fails is repeated as a whole.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
from pyspark import TaskContext
from pyspark.sql.types import StructType

from odradek.client.transaction import TransactionError
from odradek.frames.records.encoder import Columns, Headers, RowError, Slices, encode_batches
from odradek.frames.records.spread import Placement, by_partition, gathered
from odradek.frames.records.timestamps import HEADER, in_headers
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.spark_jobs.connector.kept_clients import clients
from odradek.spark_jobs.connector.writing import effectively_once as once
from odradek.spark_jobs.connector.writing.aborting import abort_earlier_run, abort_write
from odradek.spark_jobs.connector.writing.columns import check_rows
from odradek.spark_jobs.connector.writing.outages import can_abort, greet, look_up, warn_of_open_transactions
from odradek.spark_jobs.connector.writing.producer import ContinuingProducer, Producer
from odradek.spark_jobs.connector.writing.replays import OWN_ID_CURE, Place, Prepared, ReplayError
from odradek.spark_jobs.connector.writing.runs import Commit, last_commit, note_commit, warn_of_speculation_in_task
from odradek.spark_jobs.connector.writing.tally import Tallies, columns_of, rows_by_topic
from odradek.spark_jobs.connector.writing.unfinished import ENDED_OPTION, RECORD_OPTION, Unfinished, new_token
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.write import WriteOptions
from odradek.spark_jobs.spark_versions import DataSourceArrowWriter, DataSourceStreamArrowWriter, WriterCommitMessage
from odradek.spark_jobs.workers.contact import Contact
from odradek.spark_jobs.workers.garbage import freeze_imports
from odradek.spark_jobs.workers.task import task
from odradek.timer.clock import Clock, SystemClock

Int64s = npt.NDArray[np.int64]

_NO_TIMESTAMP = -1


@dataclass
class Written(WriterCommitMessage):
    """What one task wrote, and what the driver has to commit."""

    records: int
    bytes: int
    prepared: Prepared | None = None
    token: str | None = None


def check_schema(schema: StructType, options: WriteOptions) -> None:
    """Raise OptionError, naming column and types, when rows of this schema can't be records."""
    check_rows(schema, has_topic=options.topic is not None, has_timestamp=options.include_timestamp)


class _Write:
    """One run of a batch write or micro-batch: the work of its tasks, and its end on the driver."""

    def __init__(self, options: Mapping[str, str], schema: StructType) -> None:
        given = {name.lower(): value for name, value in options.items()}
        self._unfinished = Unfinished.of(given, schema.simpleString())
        self._is_patched = given.pop(RECORD_OPTION, None) is not None
        given.pop(ENDED_OPTION, None)
        self._options = WriteOptions.parse(given)
        check_schema(schema, self._options)
        self.token = new_token()

    def __getstate__(self) -> dict[str, Any]:
        """Record an effectively-once write as unfinished when Spark pickles it.

        Spark pickles only the writer that it gives to tasks, and does so before they start.
        """
        if self._options.effectively_once:
            self._unfinished.add(self.token)
        return vars(self)

    def run_task(self, batches: Iterator[pa.RecordBatch], *, is_sink: bool) -> Written:
        if self._options.effectively_once and not self._is_patched:  # the patch warns on the driver
            warn_of_speculation_in_task(TaskContext.get())
        return write_batches(self._options, batches, self.token, is_sink=is_sink)

    def commit(self, messages: list[WriterCommitMessage | None]) -> None:
        prepared, tokens = _reported(messages)
        if prepared:
            self._commit(prepared, tokens)
        freeze_imports()

    def _commit(self, prepared: list[Prepared], tokens: set[str]) -> None:
        options, place = self._options, prepared[0].place
        last, this = last_commit(options.bootstrap_servers, place.write), Commit(place.run, place.batch, sorted(tokens))
        is_second = last is not None and last != this and (last.run, last.batch) == (place.run, place.batch)
        if is_second and place.is_in_function and not options.compare_rows:
            abort_write(options, (), prepared)
            raise ReplayError(
                f"{place.batch_name} was already written in this run of the query, so these rows are no replay; "
                f"{OWN_ID_CURE}"
            )
        if any(each.rows or each.committed for each in prepared):
            Contact(options.bootstrap_servers).set()  # the tasks have reached it
            with _client(options) as client:
                look_up(options, client)
                once.commit(client, SystemClock(), options, prepared)
        self._unfinished.remove(tokens)
        note_commit(options.bootstrap_servers, place.write, this)
        # This follows the commit, which fails in a run that a newer one has replaced.
        if last is None or last.run != place.run or last.batch >= place.batch:
            with _client(options) as client:
                abort_earlier_run(client, place.write, len(prepared))

    def abort(self, messages: list[WriterCommitMessage | None], token: str | None) -> None:
        """Abort the transactions of an effectively-once write.

        `token` is that of the tasks' writer, if it is known.
        """
        if self._options.effectively_once:
            prepared, tokens = _reported(messages)
            tokens = {token} if token else tokens or self._unfinished.tokens()
            if tokens or prepared:
                abort_write(self._options, tokens, prepared)
            elif self._unfinished.all_tokens():
                warn_of_open_transactions([], "another query has the same sink options; give each a checkpointLocation")
            self._unfinished.remove(tokens)
        freeze_imports()


def _reported(messages: list[WriterCommitMessage | None]) -> tuple[list[Prepared], set[str]]:
    written = [each for each in messages if isinstance(each, Written)]
    return [each.prepared for each in written if each.prepared], {each.token for each in written if each.token}


class OdradekWriter(DataSourceArrowWriter):
    """Batch writes; only the save mode ``append`` makes sense for a topic."""

    def __init__(self, options: Mapping[str, str], schema: StructType, overwrite: bool) -> None:
        if overwrite:
            raise OptionError("a topic can't be overwritten: use mode('append')")
        self._write = _Write(options, schema)

    def write(self, iterator: Iterator[pa.RecordBatch]) -> WriterCommitMessage:
        return self._write.run_task(iterator, is_sink=False)

    def commit(self, messages: list[WriterCommitMessage | None]) -> None:
        self._write.commit(messages)

    def abort(self, messages: list[WriterCommitMessage | None]) -> None:
        self._write.abort(messages, self._write.token)


class OdradekStreamWriter(DataSourceStreamArrowWriter):
    """Streaming writes: each micro-batch at least once, or effectively once."""

    def __init__(self, options: Mapping[str, str], schema: StructType) -> None:
        self._write = _Write(options, schema)

    def write(self, iterator: Iterator[pa.RecordBatch]) -> WriterCommitMessage:
        return self._write.run_task(iterator, is_sink=True)

    def commit(self, messages: list[WriterCommitMessage | None], batchId: int) -> None:
        self._write.commit(messages)

    def abort(self, messages: list[WriterCommitMessage | None], batchId: int) -> None:
        self._write.abort(messages, None)  # Spark has created this writer again


def write_batches(
    options: WriteOptions, batches: Iterator[pa.RecordBatch], token: str | None = None, *, is_sink: bool = False
) -> Written:
    """Runs on executors: encode and send all rows, and wait until they are acknowledged."""
    clock = SystemClock()
    with task(), _client(options) as client:
        if options.effectively_once:
            look_up(options, client)
            place = once.place_of(options, TaskContext.get(), is_sink=is_sink)
            return write_once(options, client, clock, place, batches, token)
        batches = (each for each in batches if each.num_rows)
        if (first := next(batches, None)) is None:
            greet(options, client)
            return Written(0, 0)
        look_up(options, client)
        producer = ContinuingProducer(options, client, clock)
        with contextlib.closing(producer):
            spread = _Spread(options, producer)
            for table in gathered(itertools.chain([first], batches)):
                spread.send(table, clock.wall_ms())
            producer.flush()
    return Written(producer.sent_records, producer.sent_bytes)


def write_once(
    options: WriteOptions,
    client: ClusterClient,
    clock: Clock,
    place: Place,
    batches: Iterator[pa.RecordBatch],
    token: str | None = None,
) -> Written:
    """Write the rows in a transaction that the driver commits, except for topics that have this batch already."""
    begun = once.begin(client, clock, options, place, token)
    transaction, tallies = begun.transaction, Tallies(options.topic)
    producer = Producer(options, client, clock, transaction)
    try:
        with contextlib.closing(producer):
            spread = _Spread(options, producer)
            for table in gathered(batches):
                topics = rows_by_topic(table, options.topic)
                tallies.add(table, topics)
                if new := {name: rows for name, rows in topics.items() if not begun.has_committed(name)}:
                    spread.send(table, clock.wall_ms(), new)
            producer.flush()
        ids = transaction.producer_id, transaction.producer_epoch
        prepared = Prepared(place, *ids, tuple(producer.topics), tallies.by_topic, begun.committed)
        if prepared.sent:
            once.mark(client, clock, options, begun, prepared)
    except BaseException:
        if not transaction.is_empty and can_abort(client, [place.transactional_id]):
            with contextlib.suppress(TransactionError, ApiError, OSError):
                transaction.end(committed=False)
        raise
    return Written(producer.sent_records, producer.sent_bytes, prepared, token)


def _client(options: WriteOptions) -> contextlib.AbstractContextManager[ClusterClient]:
    return clients.borrowed(options.client, options.bootstrap_servers, options.client_id, options.security)


class _Spread:
    """Gives each row of a table to its topic's partition."""

    def __init__(self, options: WriteOptions, producer: Producer) -> None:
        self._options = options
        self._producer = producer
        self._placement = Placement(options.batch_bytes)

    def send(self, table: pa.RecordBatch, now_ms: int, topics: Mapping[str, Int64s] | None = None) -> None:
        """Encode and queue all rows, or these of each topic. Raises RowError for a row that can't be sent."""
        by_name = columns_of(table)
        columns = self._columns(by_name, table.num_rows, now_ms)
        given = by_name.get("partition")
        for topic, rows in (topics or rows_by_topic(table, self._options.topic)).items():
            count = self._producer.partition_count(topic)
            targets = self._partitions(columns, rows, given, topic, count)
            for partition, mine in by_partition(rows, targets, count):
                encoded = encode_batches(columns, mine, self._options.batch_bytes, self._options.codec)
                self._producer.send((topic, partition), encoded)

    def _columns(self, by_name: Mapping[str, Any], count: int, now_ms: int) -> Columns:
        key, headers = by_name.get("key"), Headers.of(by_name.get("headers"), count)
        if self._options.include_timestamp:
            stamps = by_name["timestamp"].cast(pa.timestamp("us", tz="UTC")).cast(pa.int64())
            timestamps = stamps.fill_null(now_ms * 1000).to_numpy(zero_copy_only=False) // 1000
            if stamps.null_count and "headers" in by_name:
                try:
                    rows, numbers = in_headers(stamps, by_name["headers"])
                except ValueError as error:
                    raise RowError(f"the header {HEADER} must be a number: {error}") from None
                timestamps[rows] = numbers
                headers.edges[rows, 1] -= 1
            if len(timestamps) and timestamps.min() < _NO_TIMESTAMP:
                raise RowError("a row has a timestamp before 1970, which Kafka records do not support")
        else:
            timestamps = np.full(count, now_ms, np.int64)
        return Columns(
            keys=Slices.nulls(count) if key is None else Slices.of(key),
            values=Slices.of(by_name["value"]),
            headers=headers,
            timestamps=timestamps.astype(np.int64, copy=False),
        )

    def _partitions(self, columns: Columns, rows: Int64s, given: Any, topic: str, count: int) -> Int64s:
        """Choose each row's partition: that of the partition column, or else by Java's hash of the key."""
        hashes = Slices(columns.keys.data, columns.keys.edges[rows]).hashes()
        targets = self._placement.partitions(columns, rows, hashes, count)
        if given is not None and given.null_count < len(given):
            wanted = given.cast(pa.int64()).fill_null(-1).to_numpy(zero_copy_only=False)[rows]
            named = given.is_valid().to_numpy(zero_copy_only=False)[rows]
            wrong = named & ((wanted < 0) | (wanted >= count))
            if wrong.any():
                raise RowError(
                    f"a row specifies partition {int(wanted[wrong][0])}, but {topic} has partitions 0 to {count - 1}"
                )
            targets[named] = wanted[named]
        return targets
