"""Prepares a cluster's executors for a job: sends them a spare Odradek, and checks their Python.

A task that fails for such a reason would do so four times, and Spark would log each with hundreds of lines.
"""

from __future__ import annotations

import re
import sys
import zipfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import click

from odradek.network.version import VERSION
from odradek.spark_jobs.workers.archives import own_archive
from odradek.spark_jobs.workers.libraries import FOR_RECORDS, REMEDY, advice
from odradek.spark_jobs.workers.package import build_zip

_RECORDS = ("pyarrow", "numpy", "odradek.log.records.checksum", "odradek.log.records.compression.codecs")
_MODULES = {
    "archive": _RECORDS,
    "mirror": _RECORDS,
    "restore": _RECORDS,
    "segment-audit": ("odradek.spark_jobs.jobs.segment_audit",),
    "table": _RECORDS,
    "topic-report": (*_RECORDS, "odradek.spark_jobs.jobs.reports.topic_summary"),
    "windowed-counts": _RECORDS,
}
"""What every run of a job imports on the executors. A job that is not listed runs no Python there."""

_SPARE = "spare"
_CHOOSER = f"""\
# Imports an installed Odradek, or else the one in this zip. Spark has put the zip before all installed packages.
import importlib, os, sys

archive = os.path.dirname(__file__)
sys.path[:] = [each for each in sys.path if each != archive] + [os.path.join(archive, {_SPARE!r})]
del sys.modules["odradek"]
importlib.import_module("odradek")
"""
_MAX_TASKS = 64
_PYTHON = f"Python {sys.version_info.major}.{sys.version_info.minor}"
_CHOOSE = f"Install {_PYTHON} at the same path on the driver and every executor, and set PYSPARK_PYTHON to that path"
_CAUSES = {
    r"Python in worker has different version:? \(?(\d+)(?:\.|, )(\d+)": (
        f"Spark's workers run Python {{}}.{{}}, but this driver runs {_PYTHON}. {_CHOOSE}"
    ),
    r'Cannot run program "([^"]*python[^"]*)"': f"Spark cannot start {{}}. {_CHOOSE}",
    r"Error from python worker:\n(?:  .*\n)*  (\w*Error: .*)": f"Spark's Python does not start ({{}}). {_CHOOSE}",
    r"ModuleNotFoundError: No module named '([\w.]+)'": f"Spark's Python lacks the module {{}}. Install it {REMEDY}",
}
"""What Spark's error says about a Python, and our message for it."""


def uses_executors(job: str) -> bool:
    """Whether a job runs Python tasks."""
    return job in _MODULES


def prepare_executors(context: Any, job: str) -> list[str]:
    """Send Odradek to the executors, check their Python, and return the warnings for the user.

    Raises click.ClickException, or Spark's error if no Python runs there.
    """
    from odradek.spark_jobs.connector.patches.py_files import sent_archive

    notes = []
    if sent_archive(context) is None:  # whatever the present executors have, others may start later
        context.addPyFile(_zip(Path(context._temp_dir)))
    reports = _reports(context, _MODULES[job])
    for each in reports:
        if each["missing"]:
            packages = [FOR_RECORDS.get(module, module) for module in each["missing"]]
            raise click.ClickException(advice(each["host"], each["python"], packages))
    for version in sorted({each["version"] for each in reports} - {VERSION, None}):
        notes.append(f"warning: executors have Odradek {version}, but this driver has {VERSION}")
    if slower := [each for each in reports if each["slower"]]:
        notes.append(f"warning: on the executor {slower[0]['host']}, {slower[0]['slower']}")
    return notes


def python_trouble(error: Exception) -> str | None:
    """One message with the remedy, if an error of Spark is due to the Python that it has started."""
    for pattern, message in _CAUSES.items():
        if found := re.search(pattern, str(error)):
            return message.format(*found.groups())
    return None


def _zip(directory: Path) -> str:
    """Build the zip with the spare Odradek for executors, and return its path.

    Spark refuses a second file of the same name, so this one has a name that users do not give theirs.
    """
    target = directory / f"odradek-{VERSION}-job.zip"
    if (archive := own_archive()) is None:
        build_zip(Path(archive := str(directory / "odradek.zip")))
    with zipfile.ZipFile(archive) as whole, zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as spare:
        spare.writestr("odradek.py", _CHOOSER)
        for name in whole.namelist():
            spare.writestr(f"{_SPARE}/{name}", whole.read(name))
    return str(target)


def _reports(context: Any, modules: Sequence[str]) -> list[dict[str, Any]]:
    """Run the `_inspector` on the executors, and return its reports.

    A task for each core reaches all executors that are registered now.
    """
    tasks = min(context.defaultParallelism, _MAX_TASKS)
    return list(context.parallelize(range(tasks), tasks).map(_inspector(modules, list(FOR_RECORDS))).collect())


def _inspector(modules: Sequence[str], libraries: Sequence[str]) -> Callable[[int], dict[str, Any]]:
    """Return a task that reports an executor's Python, its Odradek version and its missing modules.

    The task is pickled with its code, and must not refer to anything of Odradek's.
    """

    def inspect(_: int) -> dict[str, Any]:
        import importlib.util
        import socket

        def is_there(name: str) -> bool:
            try:  # a directory that merely has the name has no origin
                return getattr(importlib.util.find_spec(name), "origin", None) is not None
            except ImportError:
                return False

        report: dict[str, Any] = {
            "host": socket.gethostname(),
            "python": sys.executable,
            "version": None,
            "missing": [],
            "slower": None,
        }
        if is_there("odradek"):
            try:
                report["version"] = importlib.import_module("odradek.network.version").VERSION
                for module in modules:
                    importlib.import_module(module)
                report["slower"] = importlib.import_module("odradek.platform.compiled").slower_notice()
            except ModuleNotFoundError as error:
                report["missing"] = [each for each in libraries if not is_there(each)] or [error.name]
        return report

    return inspect
