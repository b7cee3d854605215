"""A child process that runs `odradek spark` commands one after another, so that they share one JVM and its jars."""

import contextlib
import json
import os
import pkgutil
import signal
import subprocess
import sys
import traceback
from importlib.metadata import version
from typing import NamedTuple
from unittest import mock

import click
from click.testing import CliRunner

from odradek.cli.spark import command
from tests.reference.kafka import cache_folder
from tests.spark import releases
from tests.support.cluster import python_environment

SMALL = {
    "spark.driver.host": "127.0.0.1",
    "spark.driver.bindAddress": "127.0.0.1",
    # Without the optimizing compiler the code cache has 48 MB, which the JVM would sweep and fill again all the time.
    "spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:ReservedCodeCacheSize=400m",
    "spark.ui.enabled": "false",
    "spark.ui.showConsoleProgress": "false",
    "spark.sql.shuffle.partitions": "1",
    "spark.databricks.delta.snapshotPartitions": "1",
    # Compiling a query takes longer than interpreting it over a few rows.
    "spark.sql.codegen.wholeStage": "false",
}
SPARK_ARGUMENTS = ["--master", "local[1]", *(f"--conf={key}={value}" for key, value in SMALL.items())]


def jar_environment(release=None):
    """The environment of a job on a minor version of Spark (default: the installed one), with the tests' jar cache."""
    if release is None or version("pyspark").startswith(f"{release}."):
        environment = {**os.environ, **python_environment()}
    else:
        environment = releases.environment(releases.SUPPORTED[release])
        del environment["SPARK_HOME"]  # with it, every Python worker would compile PySpark from its zip
    return {**environment, "ODRADEK_JAR_DIR": str(cache_folder() / "spark-jars")}


class Outcome(NamedTuple):
    exit_code: int
    stdout: str
    stderr: str


class Driver:
    def __init__(self, process, log, spark_arguments):
        self._process = process
        self._log = log
        self._spark_arguments = spark_arguments

    def is_alive(self):
        return self._process.poll() is None

    def _ask(self, request):
        print(json.dumps(request, default=str), file=self._process.stdin, flush=True)
        for line in self._process.stdout:
            if line.startswith("RESULT "):
                return json.loads(line.removeprefix("RESULT "))
        raise AssertionError(self._log.read_text()[-4000:])

    def run(self, *arguments):
        """The result of a command that must succeed."""
        outcome = Outcome(*self._ask([*map(str, arguments), "--json", *self._spark_arguments]))
        assert outcome.exit_code == 0, outcome.stderr[-6000:]
        return json.loads(outcome.stdout)

    def attempt(self, *arguments):
        """The outcome of a command that may fail."""
        return Outcome(*self._ask([*map(str, arguments), *self._spark_arguments]))

    def fail(self, *arguments):
        """The error message of a command that must fail."""
        outcome = self.attempt(*arguments)
        assert outcome.exit_code != 0
        assert "Error: " in outcome.stderr, outcome.stderr[-6000:]
        return outcome.stderr.partition("Error: ")[2]

    def log(self):
        """What the JVM has logged so far."""
        return self._log.read_text()

    def crash(self, step, *arguments):
        """Run a command that dies in its first batch, right after a step in `STEPS`."""
        outcome = Outcome(*self._ask({"crash": step, "arguments": [*map(str, arguments), *self._spark_arguments]}))
        assert f"Error: crashed after {step}" in outcome.stderr, outcome.stderr[-6000:]

    def kill(self, step, *arguments):
        """As `crash`, but by SIGKILL to the driver and its JVM, after which this driver is unusable."""
        request = {"crash": step, "kill": True, "arguments": [*map(str, arguments), *self._spark_arguments]}
        with contextlib.suppress(AssertionError):
            raise RuntimeError(f"the driver survived: {self._ask(request)}")
        assert self._process.wait() == -signal.SIGKILL, self._log.read_text()[-4000:]

    def interrupted(self, moment, other, *arguments):
        """The outcome of a command in whose first batch, at one of `MOMENTS`, another command or a statement runs."""
        other = other if isinstance(other, str) else [*other, *self._spark_arguments]
        return Outcome(*self._ask({"at": moment, "other": other, "arguments": [*arguments, *self._spark_arguments]}))

    def call(self, function, *arguments):
        """The result of `function(spark, *arguments)`, in the session of the last command."""
        return self._ask({"call": f"{function.__module__}:{function.__name__}", "arguments": arguments})

    def sql(self, statement):
        """The rows of a statement, in the session of the last command."""
        return self._ask(statement)


@contextlib.contextmanager
def driver(directory, environment, spark_arguments=SPARK_ARGUMENTS):
    """A driver whose working directory is `directory`."""
    log = directory / "driver.log"
    with log.open("wb") as errors:
        process = subprocess.Popen(
            [sys.executable, "-m", "tests.spark.table_driver"],
            cwd=directory,
            env={**environment, "SPARK_LOCAL_DIRS": str(directory)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
            start_new_session=True,
        )
    with process:
        try:
            yield Driver(process, log, spark_arguments)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


STEPS = ("note", "letters", "commit")


@contextlib.contextmanager
def _crashing(step, is_kill=False):
    from odradek.spark_jobs.tables.writing import writer

    def crash(*_):
        if is_kill:
            os.killpg(os.getpid(), signal.SIGKILL)  # the driver leads its own process group
        raise click.ClickException(f"crashed after {step}")

    write_letters = writer.BatchWriter._write_letters

    def replaced(self, table, *arguments):
        if step == "note":
            save = table.save_note
            table.save_note = lambda text: crash(save(text))
        note = write_letters(self, table, *arguments)
        if step == "letters":
            crash()
        table.save_note = crash
        return note

    with mock.patch.object(writer.BatchWriter, "_write_letters", replaced):
        yield


MOMENTS = ("decoded", "lettered", "committing")


@contextlib.contextmanager
def _interrupting(moment, other):
    """The moment "committing" is after the job's last look at the table, and "lettering" after that at its letters."""
    from odradek.spark_jobs.tables.formats.delta_table import DeltaTable
    from odradek.spark_jobs.tables.formats.iceberg_table import IcebergTable
    from odradek.spark_jobs.tables.writing import dead_letters, writer

    waiting = [other]

    def at(owner, name, is_after=False):
        original = getattr(owner, name)

        def replaced(*arguments, **named):
            result = original(*arguments, **named) if is_after else None
            if waiting:
                response = _respond(waiting.pop())
                assert isinstance(other, str) or response[0] == 0, response
            return result if is_after else original(*arguments, **named)

        return mock.patch.object(owner, name, replaced)

    with contextlib.ExitStack() as stack:
        if moment == "committing":
            stack.enter_context(at(IcebergTable, "_call"))
            stack.enter_context(at(DeltaTable, "append"))
            stack.enter_context(at(DeltaTable, "upsert"))
        else:
            places = {
                "decoded": (writer, "decode_batch"),
                "lettering": (dead_letters.DeadLetterTopic, "_make_room"),
                "lettered": (writer.BatchWriter, "_write_letters"),
            }
            stack.enter_context(at(*places[moment], is_after=True))
        yield
    assert not waiting, "the command had no batch"


def _invoke(arguments):
    done = CliRunner().invoke(command, arguments)
    is_crash = done.exception is not None and not isinstance(done.exception, SystemExit)
    trace = "".join(traceback.format_exception(done.exception)).replace("Error: ", "Error - ") if is_crash else ""
    return [done.exit_code, done.stdout, done.stderr + trace]


def _respond(request):
    from pyspark.sql import SparkSession

    if isinstance(request, str):
        return [row.asDict(True) for row in SparkSession.getActiveSession().sql(request).collect()]
    if isinstance(request, list):
        return _invoke(request)
    if "call" in request:
        return pkgutil.resolve_name(request["call"])(SparkSession.getActiveSession(), *request["arguments"])
    if "at" in request:
        with _interrupting(request["at"], request["other"]):
            return _invoke(request["arguments"])
    with _crashing(request["crash"], request.get("kill", False)):
        return _invoke(request["arguments"])


def _serve():
    for line in sys.stdin:
        print("RESULT " + json.dumps(_respond(json.loads(line)), default=str), flush=True)


if __name__ == "__main__":
    _serve()
