"""An archive as a table of Delta Lake: each micro-batch is one transaction of the table, which remembers the batch's
number, so a batch that is repeated is not written again.

`odradek.spark_jobs.tables.jars.selection` selects Delta Lake's jars.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import click

from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.session import Files, class_is_there, is_connect
from odradek.spark_jobs.tables.jars.selection import DELTA, DELTA_SETTINGS, format_jars
from odradek.spark_jobs.tables.sql import execute, quoted

LOG = "_delta_log"
_RESTORE, _HISTORY = "RESTORE", 100
# Of an archive in either format.
COLUMNS = (
    "key binary, value binary, partition int, offset bigint, timestamp timestamp, timestampType int, "
    "headers array<struct<key:string,value:binary>>, topic string, date string, hour string"
)
LIFE = "life"
"""A further column, from the batch on in which a topic first uses an offset again."""
SETTINGS = DELTA_SETTINGS
"""What a session needs beside the jar."""
_CLASS = SETTINGS["spark.sql.extensions"]
CURE = (
    "Delta Lake is not loaded in this Spark session. Use --format delta; or, with spark-submit or Spark Connect, "
    "start Spark with " + " ".join(f"--conf {key}={value}" for key, value in SETTINGS.items())
)


def require_delta(spark: Any) -> None:
    """Raise click.ClickException, naming the package, where the session has no Delta Lake."""
    is_configured = _CLASS in (spark.conf.get("spark.sql.extensions", None) or "")
    has_catalog = spark.conf.get("spark.sql.catalog.spark_catalog", None) not in (None, "builtin")
    if not (is_configured and has_catalog and (is_connect(spark) or class_is_there(spark, _CLASS))):
        raise click.ClickException(f"{CURE} --packages {format_jars(DELTA, spark.version)[0]}")


def commit_file(version: int) -> str:
    return f"{LOG}/{version:020d}.json"


def has_commits(files: Files) -> bool:
    """Whether a table exists. A crash during its creation can leave the log's directory without a commit."""
    if files.exists(commit_file(0)) or files.exists(f"{LOG}/_last_checkpoint"):
        return True  # without listing a long log
    return any(name.endswith(".json") and name[0].isdigit() for name in files.children(LOG))


def optimize(spark: Any, path: str) -> int:
    """Compact a table's small files, and return by how many their number fell."""
    (row,) = execute(spark, f"OPTIMIZE delta.{quoted(path)}")
    return int(row["metrics"]["numFilesRemoved"] - row["metrics"]["numFilesAdded"])


class DeltaArchive:
    """The table at a path, with the methods of `Archive`."""

    def __init__(self, spark: Any, path: str, state: str, partitions: tuple[str, ...]) -> None:
        require_delta(spark)
        self._spark = spark
        self._state = state
        self._partitions = partitions
        self.files = Files(spark, path.rstrip("/"))
        # Delta Lake takes a relative path in SQL for the name of a table.
        self._path = self.files.uri

    @property
    def checkpoint(self) -> str:
        """Where the streaming query keeps its progress: beside the data, where Delta Lake does not look."""
        return f"{self._path}/{self._state}"

    def recover(self) -> int:
        """Do nothing and return 0, since a transaction is either complete or absent."""
        return 0

    def is_rolled_back(self) -> bool:
        """Whether the table was restored to an earlier version since the last write."""
        if self.is_empty():
            return False
        history = execute(self._spark, f"DESCRIBE HISTORY delta.{quoted(self._path)} LIMIT {_HISTORY}")
        return next((each["operation"] for each in history if each["operation"] in ("WRITE", _RESTORE)), "") == _RESTORE

    def write_batch(self, frame: Any, batch_id: int, inspect: Callable[[Any], None] | None = None) -> int:
        """Add a micro-batch, unless it is there already. Returns the number of files."""
        if inspect is not None:
            inspect(frame)
        # Numbers start over with another checkpoint, so they count for the query that this one is of.
        query = Checkpoint(self.files, self._state).query_id()
        before = self._version()
        stamped = frame.selectExpr(
            "*", "date_format(timestamp, 'yyyy-MM-dd') as date", "date_format(timestamp, 'HH') as hour"
        )
        writer = stamped.repartition(*self._partitions).write.format("delta").mode("append")
        options = {"txnAppId": f"odradek-{query}", "txnVersion": str(batch_id), "mergeSchema": LIFE in frame.columns}
        writer.options(**options).partitionBy(*self._partitions).save(self._path)
        after = self._version()
        return 0 if after == before else int(self._last_metrics().get("numFiles", 0))

    def compact(self) -> int:
        """Join small files. Returns how many files went."""
        return 0 if self.is_empty() else optimize(self._spark, self._path)

    def is_empty(self) -> bool:
        """Whether nothing has been written yet."""
        return not has_commits(self.files)

    def read(self) -> Any:
        """All archived records."""
        if self.is_empty():
            return self._spark.createDataFrame([], COLUMNS)
        return self._spark.read.format("delta").load(self._path)

    def _version(self) -> int:
        return -1 if self.is_empty() else int(self._history()["version"])

    def _last_metrics(self) -> dict[str, str]:
        return dict(self._history()["operationMetrics"])

    def _history(self) -> Any:
        return execute(self._spark, f"DESCRIBE HISTORY delta.{quoted(self._path)} LIMIT 1")[0]
