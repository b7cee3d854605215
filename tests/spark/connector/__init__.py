"""The jars of Spark's own Kafka connector, fetched once by Maven into the same cache as the reference."""

from __future__ import annotations

import importlib.metadata
import shutil
import subprocess
from pathlib import Path

from tests import tiers
from tests.reference.kafka import cache_folder
from tests.support.fetched import fetched_once
from tests.support.prerequisites import unavailable

FETCH_TIMEOUT_S = 900


class ConnectorUnavailableError(Exception):
    """The jars can't be had; the message says why."""


def version() -> str:
    """The connector must be of the same release as the PySpark on the path."""
    return importlib.metadata.version("pyspark")


def jars(release: str | None = None) -> list[Path]:
    """The jars of a release, by default the installed one. Raises ConnectorUnavailableError."""
    release = release or version()
    folder = cache_folder() / f"spark-connector-{release}"
    return sorted(fetched_once(folder, lambda: _fetch(folder, release)).glob("*.jar"))


def _fetch(folder: Path, release: str) -> None:
    maven = shutil.which("mvn")
    if maven is None:
        raise ConnectorUnavailableError("Maven is not installed: apt-get install maven")
    pom = Path(__file__).with_name("pom.xml")
    command = [maven, "-q", "-B", "-ntp", f"-Dspark.version={release}", "-f", str(pom)]
    command += ["dependency:copy-dependencies", f"-DoutputDirectory={folder}"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=FETCH_TIMEOUT_S, check=False)
    if done.returncode:
        raise ConnectorUnavailableError(f"Maven could not fetch Spark's connector {release}: {done.stdout[-500:]}")


def available() -> list[Path]:
    """The jars, or none where they can't be had."""
    try:
        return jars()
    except ConnectorUnavailableError:
        return []


def require() -> None:
    """Skip the test without the jars (fail where the reference is required)."""
    tiers.check_system("Spark's connector")
    try:
        jars()
    except ConnectorUnavailableError as error:
        unavailable(f"no connector of Spark here: {error}")
