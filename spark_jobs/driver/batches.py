"""Runs the streaming query behind ``archive``: committed records, one micro-batch at a time."""

from __future__ import annotations

import contextlib
import json
import re
import traceback
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import click

from odradek.network.protocol.errors import ApiError
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.reporting.plurals import counted
from odradek.spark_jobs.connector.cluster import ClusterMetadata, DataLossError, SubscriptionError
from odradek.spark_jobs.connector.patches.jvm_log import mute
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.session import Files, is_connect, say
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.read import LATEST, Partition, ReadOptions, duration_ms
from odradek.timer.clock import SystemClock, pause

Write = Callable[[Any, int], Mapping[str, int]]
"""Writes a micro-batch unless it was written before, and returns counts. Spark Connect pickles it."""

DEFAULTS = {
    "startingOffsets": "earliest",
    "includeHeaders": "true",
    "odradek.fail.on.deleted.topics": "false",
    # A task fetches and expands whole record batches, about a megabyte of them, however few of their records it needs.
    "odradek.min.bytes.per.partition": "4m",
}
# Longer than the brokers' default transaction.max.timeout.ms.
OPEN_TRANSACTION_WAIT_MS = 16 * 60_000
_POLL_MS = 500
_MEANWHILE_SECONDS = 10
_TOTALS, _ERROR = "odradek-totals.json", "odradek-error.txt"
_MEMORY_ADVICE = (
    "Give it more with --conf spark.driver.memory=4g (on a cluster, spark.executor.memory). For table, archive and "
    "mirror, you can also take smaller batches with --option maxBytesPerTrigger=16m"
)
_STREAMING_LOGGER = "org.apache.spark.sql.execution.streaming"


def with_defaults(options: Mapping[str, str]) -> dict[str, str]:
    """The source's options with the jobs' defaults. Option names are case-insensitive."""
    given = {name.lower() for name in options}
    return {name: value for name, value in DEFAULTS.items() if name.lower() not in given} | dict(options)


def waking(options: Mapping[str, str], every: str | None) -> dict[str, str]:
    """Add a job's interval to the source's options. Raises OptionError.

    A trigger with that interval would run only one limited batch in each, and so fall behind.
    """
    return {**options, "odradek.wake.interval.ms": str(duration_ms(every, "--every"))} if every else dict(options)


class _Counting:
    """The function for ``foreachBatch``. Under Spark Connect it runs on the server and reports through a file."""

    def __init__(self, write: Write, location: str) -> None:
        self._write = write
        self._location = location
        self.totals: Counter[str] = Counter()
        self.error: click.ClickException | None = None
        self.unmute: Callable[[], None] | None = None
        """Restores the log when the query has ended."""

    def __call__(self, frame: Any, batch_id: int) -> None:
        try:
            counts = self._write(frame, batch_id)
        except click.ClickException as error:
            self.error = error
            if is_connect(frame.sparkSession):
                Files(frame.sparkSession, self._location).write(_ERROR, error.message)
            else:  # Spark would log a hundred lines of stack traces before the message
                self.unmute = mute(frame.sparkSession, _STREAMING_LOGGER)
            raise
        self.totals.update({"batches": 1, **counts})
        say_counts(batch_id, counts)
        if is_connect(frame.sparkSession):
            Files(frame.sparkSession, self._location).write(_TOTALS, json.dumps(self.totals))


def say_counts(batch_id: int, counts: Mapping[str, int]) -> None:
    """Report a batch that was written. The names of its counts are regular plurals."""
    nouns = {name.replace("_", " "): count for name, count in counts.items()}
    say(f"batch {batch_id}: " + ", ".join(counted(count, noun[:-1], noun) for noun, count in nouns.items()))


def run_batches(
    spark: Any,
    checkpoint: Checkpoint,
    source_options: Mapping[str, str],
    every: str | None,
    write: Write,
    meanwhile: Callable[[], None],
) -> Counter[str]:
    """Pass each micro-batch to ``write`` until caught up, or forever with ``every``. Returns the summed counts.

    ``meanwhile`` is called every few seconds, in this process.
    """
    from odradek.spark_jobs.spark_versions import HAS_ADMISSION_CONTROL

    options = waking(with_defaults(source_options), every)
    read = ReadOptions.parse(options, streaming=True)
    await_open_transactions(read, checkpoint.offsets())
    # Before Spark 4.2, availableNow runs a single batch, which may be the replay of an interrupted one.
    is_twice = not HAS_ADMISSION_CONTROL and checkpoint.planned() != checkpoint.committed()
    totals = _run_query(spark, checkpoint, options, every, write, meanwhile)
    if is_twice:
        totals.update(_run_query(spark, checkpoint, options, every, write, meanwhile))
    # Nor does it tell the source that this batch has succeeded.
    if not HAS_ADMISSION_CONTROL and (reached := checkpoint.reached()) is not None:
        with ClusterMetadata(read) as metadata:
            if (group := metadata.group_commits()) is not None:
                group.commit(reached.offsets)
    return totals


def start_stream(spark: Any, checkpoint: Checkpoint, options: Mapping[str, str], every: str | None, write: Any) -> Any:
    """Start the query that passes each micro-batch to `write`. Without `every`, it ends when it has caught up."""
    # The query has no state, and this check fails on an interrupted batch that follows `Checkpoint.move_to`.
    spark.conf.set("spark.sql.streaming.checkUnfinishedRepartitionOnRestart", "false")
    writer = spark.readStream.format("odradek").options(**options).load().writeStream.foreachBatch(write)
    return (writer if every else writer.trigger(availableNow=True)).start(checkpointLocation=checkpoint.location)


def _run_query(
    spark: Any,
    checkpoint: Checkpoint,
    options: Mapping[str, str],
    every: str | None,
    write: Write,
    meanwhile: Callable[[], None],
) -> Counter[str]:
    counting = _Counting(write, checkpoint.location)
    report, failure = f"{checkpoint.name}/{_TOTALS}", f"{checkpoint.name}/{_ERROR}"
    if is_connect(spark):
        checkpoint.files.change([], [report, failure])
    query = start_stream(spark, checkpoint, options, every, counting)
    try:
        while not query.awaitTermination(_MEANWHILE_SECONDS):
            meanwhile()
    except KeyboardInterrupt:
        query.stop()  # on a Spark Connect server it would outlive this process
        raise
    except Exception:
        query.stop()  # it still runs if `meanwhile` has failed
        if counting.error is not None:
            raise counting.error from None
        if is_connect(spark) and checkpoint.files.exists(failure):
            raise click.ClickException(checkpoint.files.read(failure)) from None
        raise
    finally:
        if counting.unmute is not None:
            counting.unmute()
    if is_connect(spark) and checkpoint.files.exists(report):
        return Counter(json.loads(checkpoint.files.read(report)))
    return counting.totals


def await_open_transactions(options: ReadOptions, position: Mapping[Partition, int]) -> None:
    """Wait while the checkpoint is past the last stable offset, where a read_uncommitted run can leave it.

    The source waits too, but a run that ends when it has caught up would end at once.
    """
    if not options.read_committed or not position:
        return
    clock = SystemClock()
    deadline = clock.monotonic_ms() + OPEN_TRANSACTION_WAIT_MS
    with ClusterMetadata(options) as stable:
        existing = [each for each in stable.partitions(options, tolerate_missing=True) if each in position]
        ends = stable.log_ends(existing)
        waiting = [each for each in existing if position[each] <= ends[each]]
        is_reported = False
        while True:
            ends = stable.offsets(dict.fromkeys(waiting, LATEST))
            waiting = [each for each in waiting if ends[each] < position[each]]
            if not waiting:
                return
            names = ", ".join(f"{topic}-{partition}" for topic, partition in waiting)
            if clock.monotonic_ms() >= deadline:
                raise click.ClickException(
                    f"the checkpoint is inside a transaction that is still open on {names}; end the transaction, "
                    "or add --option kafka.isolation.level=read_uncommitted"
                )
            if not is_reported:
                say(f"waiting for an open transaction on {names} to end")
                is_reported = True
            pause(clock, _POLL_MS)


@contextlib.contextmanager
def reported_errors() -> Iterator[None]:
    """Report invalid options and failed queries as errors of the command, without the JVM's stack trace."""
    try:
        yield
    except (OptionError, DataLossError, ApiError, ConnectionFailed) as error:
        raise click.ClickException(str(error)) from None
    except SubscriptionError as error:
        raise _unreadable(str(error)) from None
    except Exception as error:
        if (cause := _jvm_failure(error)) is not None:
            raise click.ClickException(f"{cause}. {_MEMORY_ADVICE}") from None
        if not type(error).__module__.startswith("pyspark.errors"):
            raise
        if missing := re.search(rf"\b{SubscriptionError.__name__}: (.+)", str(error)):  # raised in a worker of Spark
            raise _unreadable(missing[1]) from None
        if lost := re.search(rf"\b{DataLossError.__name__}: (.+)", str(error)):
            raise click.ClickException(lost[1]) from None
        if refused := re.search(r"\bProduceError: (.+)", str(error)):
            raise click.ClickException(f"cannot write the records: {refused[1]}") from None
        lines = str(error).partition("JVM stacktrace:")[0].splitlines()
        raise click.ClickException("\n".join(each for each in lines if not each.startswith("\tat ")).strip()) from None


def _jvm_failure(error: BaseException) -> str | None:
    """Say whether the JVM lacked memory or has ended. The cleanup after such an error fails too, and so hides it."""
    chain = [error]
    while (earlier := chain[-1].__context__) is not None:
        chain.append(earlier)
    if any("java.lang.OutOfMemoryError" in _text_of(each) for each in chain):
        return "Spark has run out of memory"
    callers = (frame.f_globals["__name__"] for frame, _ in traceback.walk_tb(error.__traceback__))
    if isinstance(error, ConnectionError) and any(name.startswith("py4j.") for name in callers):
        return "Spark's JVM has ended, as it does when it runs out of memory"
    return None


def _text_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # Py4J asks the JVM for the text
        return ""


def _unreadable(reason: str) -> click.ClickException:
    return click.ClickException(f"cannot read the topics: {reason}")
