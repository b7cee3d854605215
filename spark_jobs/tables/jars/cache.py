"""Downloads jars into a cache directory and verifies them.

Spark's own ``spark.jars.packages`` is not used: it fails when ``~/.m2`` holds a dependency's POM without its jar, and
it adds second copies of Hadoop, Parquet and Jackson to the class path.
"""

from __future__ import annotations

import hashlib
import http.client
import os
import tempfile
import urllib.error
from collections.abc import Sequence
from pathlib import Path

import click

from odradek.network.inputs.directories import check_setting
from odradek.spark_jobs.driver.session import say
from odradek.spark_jobs.tables.jars.checksums import SHA256
from odradek.spark_jobs.tables.jars.repositories import REPOSITORY_VARIABLE, Repository, reason, repositories

DIRECTORY_VARIABLE = "ODRADEK_JAR_DIR"
_CHUNK_BYTES = 1024 * 1024


class _ChecksumError(Exception):
    pass


def jar_directory() -> Path:
    """The directory that holds the downloaded jars. Raises click.ClickException."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    given = os.environ.get(DIRECTORY_VARIABLE, "")
    try:
        check_setting(DIRECTORY_VARIABLE, given)
    except ValueError as error:
        raise click.ClickException(str(error)) from None
    return Path(given or cache / "odradek" / "jars").absolute()


def local_jars(coordinates: Sequence[str], spark_repositories: str = "") -> list[Path]:
    """The jars' files, downloaded unless they are cached. Raises click.ClickException, which lists all missing jars."""
    files = {each: jar_directory() / _path(each).rpartition("/")[2] for each in coordinates}
    missing = [each for each, file in files.items() if not file.exists()]
    problems = []
    for repository in repositories(spark_repositories) if missing else ():
        problems += [f"\n  {repository.url}: {each}" for each in _download_all(repository, missing, files)]
        missing = [each for each in missing if not files[each].exists()]
    if missing:
        listed = "".join(f"\n  {_path(each)}" for each in missing)
        tried = "".join(problems) or "\n  Maven's settings block Maven Central"
        raise click.ClickException(
            f"cannot download these jars (paths in a Maven repository):{listed}\nReasons:{tried}\n"
            f"Set {REPOSITORY_VARIABLE} to a mirror of Maven Central, or copy the jars to {jar_directory()}"
        )
    return list(files.values())


def _path(coordinates: str) -> str:
    group, artifact, version = coordinates.split(":")
    return f"{group.replace('.', '/')}/{artifact}/{version}/{artifact}-{version}.jar"


def _download_all(repository: Repository, missing: list[str], files: dict[str, Path]) -> list[str]:
    """Download what a repository has, and return the reasons for the rest."""
    reasons = []
    for each in missing:
        say(f"downloading {repository.url}/{_path(each)}")
        try:
            _download(repository, each, files[each])
        except _ChecksumError as error:
            reasons.append(str(error))
        except (OSError, ValueError, http.client.HTTPException) as error:
            reasons.append(reason(error))
            if isinstance(error, urllib.error.HTTPError):
                error.close()
                if error.code == http.HTTPStatus.UNAUTHORIZED:
                    break  # more attempts could lock the account
            elif not isinstance(getattr(error, "reason", None), FileNotFoundError):
                break  # an unreachable server would cost one timeout for each jar
    return list(dict.fromkeys(reasons))


def _download(repository: Repository, coordinates: str, target: Path) -> None:
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        scratch = tempfile.TemporaryDirectory(dir=target.parent, prefix="partial-")
    except OSError as error:
        raise click.ClickException(
            f"cannot write jars to {target.parent}: {error.strerror}; set {DIRECTORY_VARIABLE}"
        ) from None
    with scratch as directory:
        partial = Path(directory, target.name)
        digest = hashlib.sha256()
        with repository.open(_path(coordinates)) as response, partial.open("wb") as out:
            while chunk := response.read(_CHUNK_BYTES):
                digest.update(chunk)
                out.write(chunk)
            out.flush()
            os.fsync(out.fileno())
        if digest.hexdigest() != SHA256[coordinates]:
            raise _ChecksumError(f"{target.name}: its SHA-256 is {digest.hexdigest()}, expected {SHA256[coordinates]}")
        partial.replace(target)
