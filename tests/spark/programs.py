"""Runs `writing_program.py` as a user would, in a process group of its own."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

from odradek.spark_jobs.workers.package import python_with_folder
from tests.spark.standalone import INSTALLED, SMALL_JVM
from tests.support.cluster import python_environment
from tests.support.polling import eventually

PYTHON = [sys.executable]
SPARK_SUBMIT = [str(INSTALLED / "bin" / "spark-submit"), "--driver-java-options", SMALL_JVM]
NUMBERS = sorted(map(str, range(60)))


class Program:
    def __init__(self, process, log):
        self.process, self._log = process, log

    def log(self):
        return self._log.read_text()

    def run_until(self, condition):
        eventually(lambda: condition() or self.process.poll() is not None, self.log, 240)
        assert self.process.poll() is None, self.log()

    def finish(self):
        assert self.process.wait(240) == 0, self.log()


@contextlib.contextmanager
def running(directory, kind, options, launcher=PYTHON, source=None):
    """`source` is the tree of another release. Whatever still runs at the end is killed."""
    options = {**options, "odradek.delivery": "effectively-once"}
    command = [*launcher, Path(__file__).with_name("writing_program.py"), directory, kind, json.dumps(options)]
    (scratch := directory / "tmp").mkdir(exist_ok=True)
    environment = {**os.environ, **python_environment(), "TMPDIR": str(scratch), "SPARK_LOCAL_DIRS": str(scratch)}
    environment |= {"SPARK_HOME": str(INSTALLED), "PYSPARK_PYTHON": sys.executable}
    environment["WORKERS_PYTHON"] = python_with_folder(sys.executable)
    environment |= {} if source is None else {"PYTHONPATH": str(source)}
    with (directory / "log").open("w") as log:
        process = subprocess.Popen(
            command, cwd=directory, env=environment, stdout=log, stderr=log, start_new_session=True
        )
    try:
        yield Program(process, directory / "log")
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
