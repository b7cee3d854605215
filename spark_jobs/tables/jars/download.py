"""Downloads one jar from a Maven repository into the cache directory."""

from __future__ import annotations

from pathlib import Path

from odradek.spark_jobs.tables.jars.cache import DIRECTORY_VARIABLE, jar_directory, local_jars
from odradek.spark_jobs.tables.jars.repositories import CENTRAL, REPOSITORY_VARIABLE

__all__ = ["CENTRAL", "DIRECTORY_VARIABLE", "REPOSITORY_VARIABLE", "jar_directory", "local_jar"]


def local_jar(coordinates: str) -> Path:
    """The jar's file, downloaded unless it is cached. Raises click.ClickException."""
    return local_jars([coordinates])[0]
