"""A Python data source that does no work: the cost of Spark's interface itself, for each row and for each query."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from pyspark.sql.datasource import DataSource, DataSourceReader, DataSourceStreamReader, InputPartition
from pyspark.sql.types import StructType

BATCH_BYTES = 1024 * 1024
TASKS = 4


class Ceiling(DataSource):
    """Repeats a ready Arrow batch. Options: `rows` (of each micro-batch), `size` and `batches`."""

    @classmethod
    def name(cls) -> str:
        return "ceiling"

    def schema(self) -> StructType:
        from odradek.spark_jobs.connector.reading.tasks import spark_schema
        from odradek.spark_jobs.options.read import ALL_COLUMNS

        return spark_schema(ALL_COLUMNS)

    def reader(self, schema: StructType) -> DataSourceReader:
        return CeilingReader(int(self.options["rows"]), int(self.options["size"]))

    def streamReader(self, schema: StructType) -> DataSourceStreamReader:
        return CeilingStream(int(self.options["rows"]), int(self.options["size"]), int(self.options["batches"]))


class CeilingReader(DataSourceReader):
    """Returns the rows in four tasks, in Arrow batches of the size that the decoder produces."""

    def __init__(self, rows: int, size: int) -> None:
        self._rows, self._size = rows, size

    def partitions(self) -> list[InputPartition]:
        return [InputPartition(n) for n in range(TASKS)]

    def read(self, partition: InputPartition) -> Iterator[Any]:
        import numpy as np
        import pyarrow as pa

        from odradek.spark_jobs.options.read import ALL_COLUMNS
        from odradek.spark_jobs.records.columns import arrow_schema, constant, timestamps
        from odradek.spark_jobs.workers.task import task

        rows = self._rows // TASKS
        count = max(1, min(rows, BATCH_BYTES // self._size))
        with task():
            columns = [
                pa.nulls(count, pa.binary()),
                pa.array([bytes(self._size)] * count, pa.binary()),
                constant("t", pa.string(), count),
                constant(0, pa.int32(), count),
                pa.array(np.arange(count)),
                timestamps(np.full(count, 1_700_000_000_000)),
                constant(0, pa.int32(), count),
            ]
            batch = pa.RecordBatch.from_arrays(columns, schema=arrow_schema(ALL_COLUMNS))
            for first in range(0, rows, count):
                yield batch.slice(0, rows - first)


class CeilingStream(DataSourceStreamReader):
    """The same rows in each of a number of micro-batches."""

    def __init__(self, rows: int, size: int, batches: int) -> None:
        self._reader = CeilingReader(rows, size)
        self._batches = batches
        self._planned = 0

    def initialOffset(self) -> dict[str, int]:
        return {"batch": 0}

    def latestOffset(self) -> dict[str, int]:  # type: ignore[override]
        self._planned = min(self._planned + 1, self._batches)
        return {"batch": self._planned}

    def partitions(self, start: dict[str, int], end: dict[str, int]) -> list[InputPartition]:
        return self._reader.partitions()

    def read(self, partition: InputPartition) -> Iterator[Any]:
        return self._reader.read(partition)
