"""Small ranges in fewer tasks, and a stream's small batches without a Python worker."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Generator, Sequence
from typing import TYPE_CHECKING

from odradek.spark_jobs.connector.offsets.planning import Range
from odradek.spark_jobs.options.read import ReadOptions
from odradek.spark_jobs.spark_versions import InputPartition

if TYPE_CHECKING:
    import pyarrow as pa

logger = logging.getLogger("spark_jobs.connector.reading.packing")

DRIVER_RECORDS, DRIVER_BYTES, DRIVER_TIMEOUT_MS = 10_000, 8 * 1024 * 1024, 5_000
"""The most that the driver reads of a batch, and how long it tries."""
HINT_AFTER_BATCHES = 10


class Packed(InputPartition):
    """One task that does these in turn. `size` is the number of their offsets."""

    def __init__(self) -> None:
        super().__init__(None)
        self.tasks: list[InputPartition] = []
        self.size = 0


def packed(tasks: Sequence[InputPartition], sizes: Sequence[int], options: ReadOptions) -> list[InputPartition]:
    """Join neighbouring tasks up to the options' limit. A replayed batch gets the same tasks."""
    if options.records_per_task is None:
        return list(tasks)
    limit = min(options.records_per_task, options.max_records_per_partition or options.records_per_task)
    packs: list[Packed] = []
    for task, size in zip(tasks, sizes, strict=True):
        if not packs or packs[-1].size + size > limit:
            packs.append(Packed())
        packs[-1].tasks.append(task)
        packs[-1].size += size
    return list(packs)


class PackingHint:
    """Logs once that a stream's batches stay small, unless an option already decides the size of its tasks."""

    def __init__(self, options: ReadOptions) -> None:
        self._is_due = not (options.records_per_task or options.min_partitions or options.max_records_per_partition)
        self._small = 0
        self._last: Sequence[Range] = ()

    def note(self, ranges: Sequence[Range]) -> None:
        """Count a batch, unless it is empty or Spark plans it again."""
        if not self._is_due or not ranges or ranges == self._last:
            return
        self._last = ranges
        self._small = self._small + 1 if sum(each.size for each in ranges) <= DRIVER_RECORDS else 0
        if self._small == HINT_AFTER_BATCHES:
            self._is_due = False
            logger.warning(
                "the last %d micro-batches were small; the source option odradek.records.per.task=%d reads such a "
                "batch in one task, which takes less CPU time. With effectively-once delivery, change the option "
                "only after a committed batch",
                HINT_AFTER_BATCHES,
                DRIVER_RECORDS,
            )


def unpacked(task: InputPartition) -> list[InputPartition]:
    return task.tasks if isinstance(task, Packed) else [task]


def is_for_driver(tasks: Sequence[InputPartition]) -> bool:
    """Whether a batch is one packed task that is small enough to read on the driver.

    Spark takes rows from the driver only for a batch of one task.
    """
    return len(tasks) == 1 and isinstance(tasks[0], Packed) and tasks[0].size <= DRIVER_RECORDS


def read_on_driver(batches: Generator[pa.RecordBatch, None, None]) -> list[pa.RecordBatch] | None:
    """Collect the batches on the driver, or return None if they are too large or cannot be read.

    The task then reads them, with Spark's retries and errors.
    """
    found, size = [], 0
    try:
        with contextlib.closing(batches):
            for batch in batches:
                found.append(batch)
                if (size := size + batch.nbytes) > DRIVER_BYTES:
                    return None
    except Exception as error:
        logger.info("the driver leaves a batch to the executors: %s", error)
        return None
    return found
