"""A file that a job writes for its user, such as ``--html``: a local path, or a URI of any Hadoop file system."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import click

from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.options.locations import local_path


class OutputFile:
    """A file that a job writes for its user, at a local path or a URI.

    Create it before the job's work, so that a bad location fails early. Raises click.ClickException. `session` returns
    the Spark session, and is called only for a URI that is not local.
    """

    def __init__(self, option: str, location: str, session: Callable[[], Any]) -> None:
        self._label = f"{option} {location}"
        self._local = local_path(location)
        if self._local is not None:
            if not self._local.parent.is_dir():
                raise click.ClickException(f"{self._label}: the directory {self._local.parent} does not exist")
            return
        parent, _, self._name = location.rpartition("/")
        if not self._name or parent.endswith(":/"):
            raise click.ClickException(f"{self._label}: the URI must end with a file name")
        spark = session()
        with self._reporting():
            self._files = Files(spark, f"{parent}/")
            self._is_there()

    def write(self, text: str) -> None:
        """Create or replace the file."""
        with self._reporting():
            if self._local is not None:
                self._local.write_text(text, encoding="utf-8")
                return
            if self._is_there():  # HDFS and object stores do not rename onto an existing file
                self._files.delete(self._name)
            self._files.write(self._name, text)

    def _is_there(self) -> bool:
        """Whether the file exists.

        Raises IsADirectoryError for a directory, which `Files.delete` would remove with all its contents.
        """
        if not self._files.exists(self._name):
            return False
        if [name for name, _ in self._files.list(self._name)] != [self._name]:
            raise IsADirectoryError("it is a directory")
        return True

    @contextlib.contextmanager
    def _reporting(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # Hadoop's exceptions arrive as Py4J's or as any of several of PySpark's
            reason = str(getattr(error, "java_exception", error)).partition("\n")[0]
            if "ClassNotFoundException" in reason or "No FileSystem for scheme" in reason:
                reason += (
                    "; add the file system's jars with --conf spark.jars.packages=... (org.apache.hadoop:hadoop-aws "
                    "for s3a), or use a local path"
                )
            raise click.ClickException(f"{self._label} cannot be written: {reason}") from None
