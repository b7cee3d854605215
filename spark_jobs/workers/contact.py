"""Remembers that a query has reached a cluster. From then on, silence means an outage rather than a wrong address.

Spark replaces Python workers at any time, and tells a sink's task nothing about earlier ones. The workers of an
executor therefore share an empty file in its scratch directory, which Spark removes. It is named after the address and
the job group, and each run of a stream is a group. Outside a task, the process itself remembers.
"""

from __future__ import annotations

import contextlib
import os
import sys
from dataclasses import dataclass
from pathlib import Path

from odradek.spark_jobs.workers.scratch import scratch_directory, scratch_file

_reached: set[str] = set()


@dataclass(frozen=True, slots=True)
class Contact:
    """The `reached` flag of all clients with these bootstrap servers."""

    servers: str

    def is_set(self) -> bool:
        file = self._file()
        return self.servers in _reached if file is None else os.access(file, os.F_OK)

    def set(self) -> None:
        if (file := self._file()) is None:
            _reached.add(self.servers)
        elif not os.access(file, os.F_OK):
            with contextlib.suppress(OSError):  # without the file, a task only gives up sooner
                file.touch()

    def start_query(self) -> None:
        """Forget the earlier queries that this process has planned."""
        _reached.discard(self.servers)

    def _file(self) -> Path | None:
        # Every task has imported PySpark, whereas a command may run where it is not installed.
        tasks = getattr(sys.modules.get("pyspark"), "TaskContext", None)
        task = None if tasks is None else tasks.get()
        if task is None or not scratch_directory():
            return None
        return scratch_file("reached", self.servers, task.getLocalProperty("spark.jobGroup.id"))
