"""Writes rejected records to the dead-letter topic, once each.

Dead letters are committed before the table. After a crash between the two, the job reads back the letters that it
wrote, so the batch may be repeated with other boundaries, or reject other records.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import sys
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

import click
from pyspark.sql import functions as f

from odradek.client.admin.configs import TOPIC_RESOURCE, alter_configs, describe_configs
from odradek.client.producer import ProduceError
from odradek.client.transaction import TransactionError
from odradek.frames.records.timestamps import milliseconds_sql
from odradek.log.records.compression.codecs import Codec
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.spark_jobs.connector.cluster import ClusterMetadata
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.connector.writing import effectively_once as once
from odradek.spark_jobs.connector.writing.aborting import abort_write
from odradek.spark_jobs.connector.writing.replays import Place, ReplayError
from odradek.spark_jobs.connector.writing.sink import write_once
from odradek.spark_jobs.connector.writing.unfinished import new_token
from odradek.spark_jobs.driver.batches import await_open_transactions
from odradek.spark_jobs.driver.session import say
from odradek.spark_jobs.options.connection import connection_options
from odradek.spark_jobs.options.read import ReadOptions
from odradek.spark_jobs.options.write import WriteOptions
from odradek.spark_jobs.schemas.decoding import ERROR
from odradek.spark_jobs.tables.progress import log_edges, read_ranges, retained
from odradek.spark_jobs.workers.task import task
from odradek.timer.clock import SystemClock, pause

REASON_CHARACTERS = 1000
"""A decoder's message may quote the value, so it is cut to this length."""
_ORIGIN = ("topic", "partition", "offset")
_LIMIT = "max.message.bytes"
# The batch header and the five added headers, generously.
_OVERHEAD_BYTES = 4 * REASON_CHARACTERS + 1024
# A record above this size may have reached its topic only because it was compressed.
_COMPRESS_BYTES = 1024 * 1024
_ATTEMPTS, _RETRY_MS = 5, 1000
_FAILURES = (ApiError, OSError, ProduceError, TransactionError)
_OVERTAKEN = "another run of this table has written to it meanwhile. Run one job per table, and start it again"


def record_bytes() -> Any:
    """An upper bound for the size of a record's key, value and headers, as a column."""

    def size(column: Any) -> Any:
        return f.coalesce(f.octet_length(column).cast("long"), f.lit(0)) + 5

    headers = f.aggregate("headers", f.lit(0).cast("long"), lambda total, h: total + size(h["key"]) + size(h["value"]))
    return size("key") + size("value") + f.coalesce(headers, f.lit(0))


class DeadLetterTopic:
    """The dead-letter topic in the sink's options, as the job of one table writes to it."""

    def __init__(self, sink: Mapping[str, str], table: str) -> None:
        self._topic = sink["topic"]
        self._write = WriteOptions.parse({**sink, "odradek.delivery": "effectively-once"})
        source = {"subscribe": self._topic, "includeHeaders": "true", "kafka.isolation.level": "read_committed"}
        self._read = ReadOptions.parse({**connection_options(sink), **source}, streaming=False)
        self._name = f"odradek-dead-letters-{hashlib.sha256(table.encode()).hexdigest()[:32]}"

    def end(self) -> Position:
        """The offsets at or after which the next letters will be."""
        with self._reported(), ClusterMetadata(self._read) as metadata:
            return log_edges(metadata, self._read)[1]

    def write(self, rejected: Any, largest: int, since: Position) -> None:
        """Write records in one transaction, except those that have a letter at or after ``since``.

        ``largest`` is the highest `record_bytes` among them. Raises click.ClickException.
        """
        with self._reported(), ClusterMetadata(self._read) as metadata:
            # This also ends the transaction of a run that was killed.
            begun = once.begin(metadata.client, SystemClock(), self._write, Place(self._name, sys.maxsize, 0))
            rejected = self._unwritten(metadata, rejected, since)
            limit = self._make_room(metadata, largest + _OVERHEAD_BYTES)
        options = replace(
            self._write,
            batch_bytes=min(self._write.batch_bytes, limit // 2),
            codec=Codec.GZIP if largest > _COMPRESS_BYTES else self._write.codec,
        )
        place = Place(self._name, max((each.batch + 1 for each in begun.stored), default=0), 0)
        # The letter's own timestamp is the present, or retention might delete it at once.
        sources = {"timestamp": f.expr(milliseconds_sql()), "error": ERROR, **{name: name for name in _ORIGIN}}
        added = [f.struct(f.lit(name).alias("key"), _text(column).alias("value")) for name, column in sources.items()]
        headers = f.concat(f.coalesce("headers", f.array()), f.array(*added))
        letters = (
            rejected.repartition(1).sortWithinPartitions(*_ORIGIN).select("key", "value", headers.alias("headers"))
        )
        token = new_token()
        sent = letters.mapInArrow(functools.partial(_send, options, place, token), "failure string")
        # The leaders learn of a raised limit a moment later. A failed attempt has aborted its transaction.
        for attempts_left in reversed(range(_ATTEMPTS if limit < largest + _OVERHEAD_BYTES else 1)):
            try:
                failures = sent.select("failure").collect()
            except BaseException:  # the task may have been killed
                abort_write(options, [token])
                raise
            if not failures:
                return
            if not attempts_left or ErrorCode.MESSAGE_TOO_LARGE.name not in failures[0][0]:
                raise self._error(failures[0][0])
            pause(SystemClock(), _RETRY_MS)

    def _unwritten(self, metadata: ClusterMetadata, rejected: Any, since: Position) -> Any:
        # Another producer's open transaction would hide the letters behind it.
        uncommitted = replace(self._read, read_committed=False)
        with ClusterMetadata(uncommitted) as other:
            first, end = log_edges(other, uncommitted)
        if not (ranges := retained(since, first, end)):
            return rejected
        await_open_transactions(self._read, end.offsets)
        letters = read_ranges(rejected.sparkSession, metadata, self._read, ranges, end)
        origin = [f.try_element_at("headers", f.lit(at))["value"] for at in range(-len(_ORIGIN), 0)]
        written = letters.select(_identity(*origin))
        return rejected.select("*", _identity(*map(_text, _ORIGIN))).join(written, "_identity", "left_anti")

    def _make_room(self, metadata: ClusterMetadata, needed: int) -> int:
        """Raise the topic's size limit if necessary and permitted. Returns the limit that it had."""
        (result,) = describe_configs(metadata.client, TOPIC_RESOURCE, [self._topic], [_LIMIT])
        limit = next((int(each.value) for each in result.configs if each.name == _LIMIT), _COMPRESS_BYTES)
        if result.error_code or limit >= needed:
            return limit
        # With a margin for compression that adds bytes, and so that slightly larger records need no further change.
        wanted = min(2 * needed, 2**31 - 1)
        code, _ = alter_configs(metadata.client, TOPIC_RESOURCE, self._topic, [(_LIMIT, str(wanted))])
        if code:
            say(f"cannot raise {_LIMIT} of topic {self._topic} to {wanted}: {ErrorCode.of(code).name}")
        else:
            say(f"raised {_LIMIT} of topic {self._topic} from {limit} to {wanted} for a dead letter")
        return limit

    @contextlib.contextmanager
    def _reported(self) -> Iterator[None]:
        try:
            yield
        except _FAILURES as error:
            raise self._error(str(error)) from None

    def _error(self, reason: str) -> click.ClickException:
        return click.ClickException(f"cannot write to the dead-letter topic {self._topic}: {reason}")


def _text(column: Any) -> Any:
    return (f.col(column) if isinstance(column, str) else column).cast("string").cast("binary")


def _identity(*origin: Any) -> Any:
    """The origin of a record and a digest of its contents, which tells it from one of a recreated topic."""
    return f.struct(f.array(*origin).alias("origin"), f.xxhash64("key", "value").alias("digest")).alias("_identity")


def _send(options: WriteOptions, place: Place, token: str, batches: Iterator[Any]) -> Iterator[Any]:
    """Runs on an executor. Yields the reason for a failure as a row, so that the job can report it without a trace."""
    import pyarrow as pa

    clock = SystemClock()
    try:
        with (
            task(),
            options.client.open(options.bootstrap_servers, options.client_id, options.security, clock) as client,
        ):
            prepared = write_once(options, client, clock, place, batches, token).prepared
            assert prepared is not None
            once.commit(client, clock, options, [prepared])
    except _FAILURES as error:
        yield pa.RecordBatch.from_pydict({"failure": [str(error)]})
    except ReplayError:
        yield pa.RecordBatch.from_pydict({"failure": [_OVERTAKEN]})
