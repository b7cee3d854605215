"""A table as one reader sees it. Spark takes milliseconds for each question about a table, so each is asked once."""

from __future__ import annotations

import contextlib
import functools
from typing import Any, NamedTuple

from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.driver.checkpoint import Checkpoint
from odradek.spark_jobs.driver.session import is_connect
from odradek.spark_jobs.tables.formats.delta_table import DeltaTable
from odradek.spark_jobs.tables.formats.head import Head, delta_head
from odradek.spark_jobs.tables.formats.iceberg_table import IcebergTable
from odradek.spark_jobs.tables.formats.table import Table
from odradek.spark_jobs.tables.jars.selection import DELTA
from odradek.spark_jobs.tables.progress import NOWHERE, Note, is_ahead


class Opened(NamedTuple):
    """An opened view of a table.

    ``reached`` is the checkpoint's position, if the table is of an earlier release and needs it.
    """

    table: Table
    reached: Position | None


def open_view(kind: str, path: str, identifier: str | None, spark: Any, checkpoint: Checkpoint) -> Opened | None:
    """Open a view of a table at its current version, or return None if the table does not exist.

    Raises click.ClickException if the session lacks the format.
    """
    view = _DeltaView(spark, path) if kind == DELTA else _IcebergView(spark, path, identifier)
    if not view.exists():
        return None
    reached = None
    if view.note() is None:  # the note and the checkpoint before the head, or a running job may move them past it
        reached = checkpoint.reached()
        view.forget_properties()  # they name Iceberg's current snapshot
    view.head()
    view.read()
    view.forget_properties()  # a running job describes a column there before it adds the column
    return Opened(view, reached)


class _View(Table):
    """A table that reads its properties, note, head and rows once, and keeps them."""

    @functools.cached_property
    def _properties(self) -> dict[str, str]:
        return super().properties()

    @functools.cached_property
    def _note(self) -> str | None:
        return super().note()

    @functools.cached_property
    def _head(self) -> Head:
        return super().head()

    @functools.cached_property
    def _stored(self) -> Any:
        return super().read_at(self._head)

    def properties(self) -> dict[str, str]:
        return self._properties

    def forget_properties(self) -> None:
        vars(self).pop("_properties", None)

    def note(self) -> str | None:
        return self._note

    def head(self) -> Head:
        return self._head

    def read_at(self, head: Head) -> Any:
        assert head == self._head
        return self._stored


class _DeltaView(_View, DeltaTable):
    @functools.cached_property
    def _head(self) -> Head:
        """The head, read from the log's files, because Delta Lake runs two Spark jobs to list its commits."""
        if not is_connect(self.spark):  # where every access to a file is a job, and Py4J may be missing
            from odradek.spark_jobs.tables.formats.delta_log import UnreadLogError, latest_commits

            with contextlib.suppress(UnreadLogError):
                head = delta_head(functools.partial(latest_commits, self._files))
                if not is_ahead(Note.parse(self.note()).position, head.position or NOWHERE):
                    return head  # otherwise a lost file may hide the later commits
        return DeltaTable.head(self)

    def read(self) -> Any:
        return self._stored


class _IcebergView(_View, IcebergTable):
    @functools.cached_property
    def _current(self) -> Any:
        """The table's current rows, whose schema may be newer than that of the current snapshot."""
        return super().read()

    def read(self) -> Any:
        return self._current
