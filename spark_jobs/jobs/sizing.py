"""How a job's session is made: by the size of its input, not for every size alike.

A task of a shuffle costs some tenths of a second however little it has to do, so Spark's 200 of them for a megabyte are
a minute of nothing on two cores; and too few for a terabyte do not fit into memory. Half of the CPU of a job of some
seconds is the JVM's, compiling and collecting what will not run again.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from odradek.network.protocol.errors import ApiError
from odradek.spark_jobs.driver.session import Launch, heap_bytes, is_connect, say
from odradek.spark_jobs.jobs.reassignment_plan import partition_sizes
from odradek.spark_jobs.options.connection import open_cluster
from odradek.spark_jobs.options.read import Partition, ReadOptions, StreamBounds

SETTING = "spark.sql.shuffle.partitions"
# Bytes that one task of a shuffle is meant to have.
TASK_BYTES = 64 * 1024 * 1024
MAX_PARTITIONS = 10_000
# Input up to which a job is over before an optimizing compiler has paid for itself.
SHORT_BYTES = 512 * 1024 * 1024
# A batch of a table is cached and sorted, and a local master has Spark's default heap for all of it.
_BATCH_OFFSETS = 250_000
_BATCHES_IN_HEAP = 16
_CONNECT_CORES = 4  # assumed, since the server does not tell
_ARROW_BYTES, _ARROW_ROWS = (f"spark.sql.execution.arrow.max{each}PerBatch" for each in ("Bytes", "Records"))
# Spark and Parquet count in rows, and assume small ones. A record can have megabytes, even after a million small ones.
_FOR_LARGE_RECORDS = {
    _ARROW_BYTES: str(4 * 1024 * 1024),  # what a task sends to Python at a time
    "spark.sql.parquet.columnarReaderBatchSize": "32",  # the rows that are read at a time
    "parquet.page.size.row.check.min": "1",  # the rows that are written before the size of a page is checked
    "parquet.page.size.row.check.max": "32",
    "parquet.block.size": str(32 * 1024 * 1024),  # each task holds a whole row group
}


def shuffle_partitions(total_bytes: int, cores: int) -> int:
    """Return the number of shuffle partitions: one for each core, or more to keep tasks within TASK_BYTES."""
    return max(1, min(MAX_PARTITIONS, max(cores, -(-total_bytes // TASK_BYTES))))


def fit_shuffle(spark: Any, total_bytes: int) -> None:
    """Set the session's shuffle partitions for that much input, unless the user has set them."""
    if is_connect(spark):
        return  # the server's cores are unknown here, and its configuration applies
    if not spark.sparkContext.getConf().contains(SETTING):
        spark.conf.set(SETTING, str(shuffle_partitions(total_bytes, spark.sparkContext.defaultParallelism)))


def fit_records(spark: Any) -> None:
    """Let the session read and write Parquet files of large records in little memory. The user's settings stay."""
    for key, value in _FOR_LARGE_RECORDS.items():
        if not any(spark.conf.get(each, None) for each in (key, f"spark.hadoop.{key}")):
            spark.conf.set(key, value)


@contextlib.contextmanager
def fitted_arrow(spark: Any, largest_bytes: int) -> Iterator[None]:
    """Lift the job's limit on an Arrow batch's bytes, if the limit on rows keeps records of this size within 16 MiB.

    Each core holds such a batch. Under any limit but the largest integer, the JVM adds up its columns after each row.
    """
    limit = spark.conf.get(_ARROW_BYTES)
    if limit == _FOR_LARGE_RECORDS[_ARROW_BYTES] and 0 < largest_bytes * int(spark.conf.get(_ARROW_ROWS)) <= 2**24:
        spark.conf.set(_ARROW_BYTES, str(2**31 - 1))
    try:
        yield
    finally:
        spark.conf.set(_ARROW_BYTES, limit)


def fit_batches(spark: Any, options: ReadOptions) -> ReadOptions:
    """A table's options with a limit for a batch's bytes, and on a local master for its offsets. The user's stay."""
    size = heap_bytes(spark) // _BATCHES_IN_HEAP if _is_local(spark) else TASK_BYTES * _cores(spark)
    options = replace(options, max_bytes_per_trigger=options.max_bytes_per_trigger or size)
    if options.max_offsets_per_trigger or not _is_local(spark):
        return options
    return replace(options, max_offsets_per_trigger=max(_BATCH_OFFSETS, options.min_offsets_per_trigger or 0))


def fit_mirror(spark: Any, options: Mapping[str, str], *, is_repeating: bool) -> dict[str, str]:
    """A mirror's options with a limit for a batch's offsets, unless the user has set one or Spark cannot honour it.

    A group whose offset has no exact translation goes back to the start of its batch.
    """
    from odradek.spark_jobs.spark_versions import HAS_ADMISSION_CONTROL

    bounds = StreamBounds.parse({name.lower(): value for name, value in options.items()})
    if bounds.limiting_option or not (HAS_ADMISSION_CONTROL or (is_repeating and not is_connect(spark))):
        return dict(options)
    offsets = _BATCH_OFFSETS * (1 if _is_local(spark) else _cores(spark))
    return {**options, "maxOffsetsPerTrigger": str(max(offsets, bounds.min_offsets or 0))}


def _cores(spark: Any) -> int:
    return _CONNECT_CORES if is_connect(spark) else int(spark.sparkContext.defaultParallelism)


def _is_local(spark: Any) -> bool:
    return not is_connect(spark) and bool(spark.sparkContext.master.startswith("local"))


def topic_bytes(source_options: Mapping[str, str], on_disk: Mapping[Partition, int]) -> int:
    """Bytes of the topics that these options subscribe to, by the brokers' sizes; 0 where those are not known."""
    subscription = ReadOptions.parse(source_options, streaming=True).subscription
    return sum(size for (topic, _), size in on_disk.items() if subscription.matches(topic))


def sizes_on_disk(source_options: Mapping[str, str]) -> dict[Partition, int]:
    """Bytes on disk by partition, of the largest replica, in the cluster that these options lead into; empty where the
    brokers do not tell."""
    try:
        with open_cluster(source_options) as client:
            return dict(partition_sizes(client).items())
    except (ApiError, OSError) as error:
        say(f"cannot get partition sizes from the brokers: {error}")
        return {}


def local_bytes(*paths: str) -> int | None:
    """Bytes of the files at or below these paths; None where one is not on this machine's file system."""
    total = 0
    for path in paths:
        place = Path(path.removeprefix("file://"))
        if not place.exists():
            return None
        total += sum(each.stat().st_size for each in (place, *place.rglob("*")) if each.is_file())
    return total


def open_fitted(launch: Launch, name: str, total_bytes: int | None, *, endless: bool = False) -> Any:
    """The session of a job with that much input. None is unknown: one task a core. ``endless`` jobs go on for ever."""
    spark = launch.open(name, short=not endless and total_bytes is not None and total_bytes <= SHORT_BYTES)
    fit_shuffle(spark, total_bytes or 0)
    fit_records(spark)
    return spark


def open_for_topics(
    launch: Launch,
    name: str,
    source_options: Mapping[str, str],
    on_disk: Mapping[Partition, int] | None = None,
    *,
    endless: bool = False,
) -> Any:
    """The session of a job that reads these topics. ``on_disk``: what `sizes_on_disk` has said already."""
    if on_disk is None:
        on_disk = sizes_on_disk(source_options)
    return open_fitted(launch, name, topic_bytes(source_options, on_disk) if on_disk else None, endless=endless)
