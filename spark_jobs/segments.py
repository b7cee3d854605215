"""The ``odradek-segments`` format: records read directly from partition directories, no broker involved.

``spark.read.format("odradek-segments").load("/data/kafka")``: one or more directories, separated by commas. The columns
are those of the ``odradek`` format. For audit, recovery and history; batch reads only.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pyspark.sql.types import StructType

from odradek.spark_jobs.connector.reading.pushdown import FilteredReader
from odradek.spark_jobs.connector.reading.row_filter import RowFilter
from odradek.spark_jobs.connector.reading.tasks import check_columns, spark_schema
from odradek.spark_jobs.options.checks import OptionError, check_definition, check_read, positive
from odradek.spark_jobs.options.read import Subscription, columns_of, flag, reads_committed, subscription
from odradek.spark_jobs.spark_versions import DataSource, DataSourceReader, InputPartition
from odradek.spark_jobs.workers.garbage import freeze_imports

if TYPE_CHECKING:
    import pyarrow as pa

    from odradek.spark_jobs.connector.reading.segment_files import Piece

FORMAT = "odradek-segments"
PIECE_BYTES = 64 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class SegmentOptions:
    """Validated options of a read from directories."""

    paths: tuple[str, ...]
    selection: Subscription | None
    columns: tuple[str, ...]
    read_committed: bool
    verify: bool
    piece_bytes: int
    single_query: bool = False

    @classmethod
    def parse(cls, options: Mapping[str, str]) -> SegmentOptions:
        """``path`` (from ``load``), and optionally subscribe, subscribePattern or assign, includeHeaders, columns,
        kafka.isolation.level, verifyChecksums (true), pieceBytes (64 MiB), odradek.single.query. Raises OptionError."""
        given = {name.lower(): value for name, value in options.items()}
        paths = tuple(part.strip() for part in given.get("path", "").split(",") if part.strip())
        if not paths:
            raise OptionError("the path is missing; use load('/path/to/log/directory')")
        selected = any(name in given for name in ("subscribe", "subscribepattern", "assign"))
        return cls(
            paths=paths,
            selection=subscription(given) if selected else None,
            columns=columns_of(given),
            read_committed=reads_committed(given),
            verify=flag(given, "verifyChecksums", True),
            piece_bytes=positive(given, "pieceBytes") or PIECE_BYTES,
            single_query=flag(given, "odradek.single.query", False),
        )

    def wants(self, topic: str, partition: int) -> bool:
        """Whether a partition is selected; without a selection all are."""
        if self.selection is None:
            return True
        wanted = self.selection.assignment.get(topic)
        return self.selection.matches(topic) and (wanted is None or partition in wanted)


class PiecePartition(InputPartition):
    """One task: a piece of a segment."""

    def __init__(self, piece: Piece) -> None:
        super().__init__(None)
        self.piece = piece


class SegmentsDataSource(DataSource):
    """``spark.read.format("odradek-segments")``."""

    @classmethod
    def name(cls) -> str:
        return FORMAT

    def schema(self) -> StructType:
        freeze_imports()
        check_definition(self.options, FORMAT)
        return spark_schema(SegmentOptions.parse(self.options).columns)

    def reader(self, schema: StructType) -> DataSourceReader:
        freeze_imports()
        check_read(self.options, FORMAT)
        check_columns(schema, SegmentOptions.parse(self.options).columns)
        return SegmentsReader(dict(self.options))


class SegmentsReader(FilteredReader):
    """Lists and cuts segments on the driver, reads pieces in tasks. Filters leave out segments."""

    def __init__(self, options: Mapping[str, str]) -> None:
        self._options = SegmentOptions.parse(options)
        if self._options.single_query:
            self._enable_pushdown()

    def partitions(self) -> Sequence[InputPartition]:
        from odradek.spark_jobs.connector.reading.segment_files import one_each, partition_directories, plan_partition

        options = self._options
        found = one_each(partition_directories(options.paths))
        return [
            PiecePartition(piece)
            for tp, directory in sorted(found.items())
            if options.wants(tp.topic, tp.partition)
            for piece in plan_partition(
                directory, self._bounds, options.piece_bytes, read_committed=options.read_committed
            )
        ]

    def read(self, partition: InputPartition) -> Iterator[pa.RecordBatch]:
        if not isinstance(partition, PiecePartition):  # Spark makes one of its own where there is nothing to read
            return iter(())
        from odradek.spark_jobs.connector.reading.segment_files import read_piece

        options = self._options
        batches = read_piece(
            partition.piece, options.columns, read_committed=options.read_committed, verify=options.verify
        )
        filters = self._bounds.filters
        return RowFilter(filters).apply(batches) if filters else batches
