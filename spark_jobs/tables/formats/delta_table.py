"""A table in Delta Lake's format.

Column mapping and `timestampNtz`, which some readers lack, are enabled only if a field's name or type needs them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from pyspark.sql import functions as f
from pyspark.sql import types as t

from odradek.platform.chance import SystemChance
from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.tables import schema as c
from odradek.spark_jobs.tables.formats.compaction import MIN_FILES, size_limit
from odradek.spark_jobs.tables.formats.delta import commit_file, has_commits, optimize, require_delta
from odradek.spark_jobs.tables.formats.head import Head, delta_head
from odradek.spark_jobs.tables.formats.table import MODE_PROPERTY, Table, is_encoded
from odradek.spark_jobs.tables.sql import SUBSTITUTION, configured, execute, quoted, unglobbed

_NOTES, _NOTE_STEPS = "_odradek_offsets", 2**24
# Delta Lake allows these in a column's name only with column mapping, which not every reader supports.
_NEEDS_MAPPING = frozenset(" ,;{}()\n\t=")
_DELTA_MERGE_COLUMNS = ("_source_row_present_", "_target_row_present_", "_row_dropped_", "_row_id_", "_file_name_")
_CHANGE_FEED_COLUMNS = ("_change_type", "_commit_version", "_commit_timestamp")
_SMALL_BYTES = "spark.databricks.delta.optimize.minFileSize"


class DeltaTable(Table):
    """The Delta Lake table at a path."""

    _USING = "delta"
    _MARKER_SETTING = "spark.databricks.delta.commitInfo.userMetadata"
    # Spark's default, INT96, is read as nanoseconds, which end in the year 2262.
    _WRITE_SETTINGS: Mapping[str, str] = {
        "spark.sql.parquet.outputTimestampType": "TIMESTAMP_MICROS",
        "spark.databricks.delta.skipRecordingEmptyCommits": "false",
    }

    def __init__(self, spark: Any, path: str) -> None:
        require_delta(spark)
        self._files = Files(spark, path)
        super().__init__(spark, f"delta.{quoted(self._files.uri)}")

    def exists(self) -> bool:
        return has_commits(self._files)

    def read(self) -> Any:
        return self.spark.read.format("delta").load(self._files.uri)

    def add_columns(self, added: list[tuple[tuple[str, ...], Any]]) -> None:
        inner = [each for path, kind in added for each in c.nested(kind, path[-1])]
        features = []
        if any(_NEEDS_MAPPING.intersection(name) for name, _ in inner):
            features.append("'delta.columnMapping.mode' = 'name'")
        if any(isinstance(kind, t.TimestampNTZType) for _, kind in inner):
            features.append("'delta.feature.timestampNtz' = 'supported'")
        if features:
            execute(self.spark, f"ALTER TABLE {self.name} SET TBLPROPERTIES ({', '.join(features)})")
        super().add_columns(added)

    def recover(self) -> None:
        """Nothing to do: a commit is one file."""

    def can_upsert(self, column: str) -> bool:
        return "`" not in column

    def avoided(self, properties: Mapping[str, str]) -> frozenset[str]:
        has_feed = properties.get("delta.enableChangeDataFeed", "").lower() == "true"
        return frozenset(
            _CHANGE_FEED_COLUMNS * has_feed + _DELTA_MERGE_COLUMNS * (properties[MODE_PROPERTY] == "upsert")
        )

    def append(self, rows: Any, query: str, batch: int) -> None:
        options = {"txnAppId": f"odradek-{query}", "txnVersion": str(batch)}
        rows.write.format("delta").mode("append").options(**options).save(self._files.uri)

    def head(self) -> Head:
        def latest(limit: int) -> list[Any]:
            with configured(self.spark, {SUBSTITUTION: "false"}):
                history = self.spark.sql(f"DESCRIBE HISTORY {self.name} LIMIT {limit}")
            restored = f.try_element_at("operationParameters", f.lit("timestamp")).try_cast("timestamp")
            times = [f.unix_millis("timestamp").alias("millis"), f.unix_millis(restored).alias("restored_millis")]
            return list(history.select("version", "operation", "operationParameters", "userMetadata", *times).collect())

        return delta_head(latest)

    def _is_at(self, version: int | None) -> bool:
        assert version is not None
        # In this order, because Delta Lake deletes the oldest commits first.
        return not self._files.exists(commit_file(version + 1)) and self._files.exists(commit_file(version))

    def read_at(self, head: Head) -> Any:
        return self.spark.read.format("delta").option("versionAsOf", head.version).load(self._files.uri)

    def add_rows(self, rows: Any, head: Head) -> None:
        self.append(rows, "table", (head.version or 0) if head.base is None else head.base)

    def _write_after(self, head: Head, write: Callable[[], None]) -> None:
        """Run `write` as a transaction that has `head.base` as its number.

        Delta Lake skips a transaction unless its number exceeds all earlier ones, and fails a concurrent one.
        """
        self.require_base(head)
        prefix = "spark.databricks.delta.write"
        with configured(self.spark, {f"{prefix}.txnAppId": "odradek-table", f"{prefix}.txnVersion": str(head.base)}):
            write()

    def note(self) -> str | None:
        numbers = self._note_numbers()
        return self._files.read(f"{_NOTES}/{numbers[-1]}") if numbers else None

    def save_note(self, text: str) -> None:
        """Store the note in a file, because a change of properties would fail the concurrent commits of others."""
        numbers = self._note_numbers()
        step = SystemChance().randrange(1, _NOTE_STEPS)  # two runs must not write the same file
        self._files.write(f"{_NOTES}/{max(numbers, default=0) + step}", text)
        self._files.change([], [f"{_NOTES}/{each}" for each in numbers[:-3]])  # a reader may have listed the others

    def compact(self) -> int:
        # With column mapping, directories have random names.
        is_by_directory = self.partitioning and "delta.columnMapping.mode" not in self.properties()

        def partition(path: str) -> str:
            return path.rpartition("/")[0] if is_by_directory else ""

        every = self.read().inputFiles()
        counts = Counter(map(partition, every))
        paths = [unglobbed(each) for each in every if counts[partition(each)] >= MIN_FILES]
        files = self.spark.read.format("binaryFile").load(paths).select("path", "length").collect() if paths else []
        sizes = [(partition(path), length) for path, length in files]
        limit = size_limit(sizes, int(self.spark.conf.get(_SMALL_BYTES, None) or 2**30))
        if limit is None:
            return 0
        with self.writing(), configured(self.spark, {_SMALL_BYTES: str(limit)}):
            return optimize(self.spark, self._files.uri)

    def expire(self) -> None:
        # By default the listing has 10,000 tasks, however small the table is.
        tasks = self.spark.conf.get("spark.sql.shuffle.partitions")
        with configured(self.spark, {"spark.sql.sources.parallelPartitionDiscovery.parallelism": tasks}):
            execute(self.spark, f"VACUUM {self.name}")

    def _note_numbers(self) -> list[int]:
        return sorted(int(name) for name in self._files.children(_NOTES) if name.isdigit())

    def _restated(self) -> dict[str, str]:
        (detail,) = execute(self.spark, f"DESCRIBE DETAIL {self.name}")  # unlike SHOW TBLPROPERTIES, not redacted
        found = self.properties() | {key: value for key, value in detail["properties"].items() if not is_encoded(key)}
        return {key: value for key, value in found.items() if key != "delta.columnMapping.maxColumnId"}
