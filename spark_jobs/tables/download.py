"""Downloads jars from Maven Central into a cache directory and verifies them.

Spark's own ``spark.jars.packages`` is not used: it fails when ``~/.m2`` holds a dependency's POM without its jar, and
it adds second copies of Hadoop, Parquet and Jackson to the class path.
"""

from __future__ import annotations

import hashlib
import http.client
import os
import tempfile
import urllib.request
from pathlib import Path

import click

from odradek.spark_jobs.jobs.session import say
from odradek.spark_jobs.tables.checksums import SHA256

CENTRAL = "https://repo.maven.apache.org/maven2"
REPOSITORY_VARIABLE = "ODRADEK_MAVEN_REPOSITORY"
DIRECTORY_VARIABLE = "ODRADEK_JAR_DIR"
_TIMEOUT_S = 60
_CHUNK_BYTES = 1024 * 1024


def jar_directory() -> Path:
    """The directory that holds the downloaded jars."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    return Path(os.environ.get(DIRECTORY_VARIABLE) or cache / "odradek" / "jars").absolute()


def local_jar(coordinates: str) -> Path:
    """The jar's file, downloaded unless it is cached. Raises click.ClickException."""
    group, artifact, version = coordinates.split(":")
    target = jar_directory() / f"{artifact}-{version}.jar"
    if target.exists():
        return target
    repository = (os.environ.get(REPOSITORY_VARIABLE) or CENTRAL).rstrip("/")
    url = f"{repository}/{group.replace('.', '/')}/{artifact}/{version}/{target.name}"
    say(f"downloading {url}")
    try:
        _download(url, target, SHA256[coordinates])
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise click.ClickException(
            f"cannot download {url}: {error}. Set {REPOSITORY_VARIABLE} to a mirror of Maven Central, "
            f"or copy the jar to {target}"
        ) from None
    return target


def _download(url: str, target: Path, expected: str) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=target.parent, prefix="partial-") as directory:
        partial = Path(directory, target.name)
        digest = hashlib.sha256()
        with urllib.request.urlopen(url, timeout=_TIMEOUT_S) as response, partial.open("wb") as out:
            while chunk := response.read(_CHUNK_BYTES):
                digest.update(chunk)
                out.write(chunk)
            out.flush()
            os.fsync(out.fileno())
        if digest.hexdigest() != expected:
            raise ValueError(f"its SHA-256 is {digest.hexdigest()}, expected {expected}")
        partial.replace(target)
