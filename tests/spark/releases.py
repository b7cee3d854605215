"""Other releases of PySpark than the installed one, fetched once into the tests' cache."""

import os
import subprocess
import sys

from tests import tiers
from tests.reference.kafka import cache_folder
from tests.support.cluster import python_environment
from tests.support.fetched import fetched_once
from tests.support.prerequisites import require, unavailable

SUPPORTED = {"4.0": "4.0.5", "4.1": "4.1.4", "4.2": "4.2.0", "4.3": "4.3.0"}
UNSUPPORTED = "3.5.10"
ALL = bool(os.environ.get("ODRADEK_TEST_ALL_SPARKS"))
CHOSEN = list(SUPPORTED) if ALL else ["4.0"]
FETCH_TIMEOUT_S = 900


class ReleaseUnavailableError(Exception):
    """pip could not install the release; the message says why."""


def folder(version):
    """A folder with that release of PySpark and its Py4J. Raises ReleaseUnavailableError."""
    target = cache_folder() / f"pyspark-{version}"

    def fetch():
        command = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--upgrade"]
        command += ["--target", str(target), f"pyspark=={version}"]
        unpinned = {name: value for name, value in os.environ.items() if name != "PIP_CONSTRAINT"}
        done = subprocess.run(command, capture_output=True, text=True, timeout=FETCH_TIMEOUT_S, env=unpinned)
        if done.returncode:
            raise ReleaseUnavailableError(f"pip could not install pyspark {version}: {done.stderr[-500:]}")

    return fetched_once(target, fetch)


def old_python():
    """The prefix of a Python 3.10, which Apache Spark's images have."""
    require("micromamba")
    target = cache_folder() / "python-3.10"
    command = ["micromamba", "create", "--yes", "--quiet", "--always-copy", "--channel", "conda-forge", "python=3.10"]
    fetched_once(target, lambda: subprocess.run([*command, "--prefix", target / "prefix"], check=True, timeout=900))
    return target / "prefix"


def environment(version):
    """The environment of a child Python that imports this checkout and that release of PySpark."""
    tiers.check_system("another release of PySpark")
    try:
        first = folder(version)
    except ReleaseUnavailableError as error:
        unavailable(str(error))
    inherited = {name: value for name, value in os.environ.items() if name not in ("SPARK_HOME", "PYSPARK_PYTHON")}
    path = python_environment()["PYTHONPATH"]
    return {**inherited, "PYTHONPATH": f"{first}{os.pathsep}{path}", "SPARK_HOME": str(first / "pyspark")}
