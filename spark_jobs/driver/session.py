"""What all jobs share: the Spark session, options, progress and files on whatever file system Spark knows."""

from __future__ import annotations

import builtins
import functools
import json
import os
import sys
import warnings
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple, TypeVar, cast

import click

from odradek.log.files.properties_text import parse_properties
from odradek.network.client.cluster_client import parse_bootstrap
from odradek.network.client.librdkafka_keys import parse_client_file, with_java_keys
from odradek.network.inputs.text_files import PROPERTIES, read_text
from odradek.spark_jobs.driver import RUNNING_CLUSTER, require_spark
from odradek.spark_jobs.driver.connect_files import ConnectFiles
from odradek.spark_jobs.driver.executors import prepare_executors, python_trouble, uses_executors
from odradek.spark_jobs.driver.installation import chosen_master, spark_defaults
from odradek.spark_jobs.options.checks import OptionError
from odradek.spark_jobs.options.connection import BOOTSTRAP, SECURITY_KEYS
from odradek.spark_jobs.options.jvm_login import expect_jvm_options
from odradek.spark_jobs.workers.package import python_with_folder

PYTHON = "spark.pyspark.python"
_COMMAND_CONFIG = "odradek.command-config"
CLIENT_SETTINGS = "odradek.job-client-settings"
"""Under this key of a context's `meta` are the settings of the job's client file."""
_JAVA_OPTIONS = ("spark.driver.defaultJavaOptions", "spark.driver.extraJavaOptions")
_TASK_FAILURES = "org.apache.spark.scheduler.TaskSetManager"
# Of a JVM that lives for some seconds: the optimizing compiler and a parallel collector take more than they give.
SHORT_LIVED = {"spark.driver.extraJavaOptions": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC", "spark.ui.enabled": "false"}
# PySpark would tell the JVM the Python line of every operation on a column, in several calls each.
_NO_CALL_SITES = {"spark.python.sql.dataFrameDebugging.enabled": "false"}
# Hadoop ignores the process's umask, and would let every user of the machine read archives and tables.
_UMASK, _NOT_FOR_OTHERS = "spark.hadoop.fs.permissions.umask-mode", "027"
# It warns when a MERGE releases its source.
_NEEDLESS_WARNINGS = "org.apache.spark.rdd.MapPartitionsRDD"

F = TypeVar("F", bound=Callable[..., Any])

_LOCAL_IP, _LOOPBACK = "SPARK_LOCAL_IP", "127.0.0.1"
_SPLIT_BYTES = "odradek.remote.split.bytes"
SPLITTING = ("minpartitions", "maxrecordsperpartition", _SPLIT_BYTES)
"""The options that these jobs refuse."""


class Launch(NamedTuple):
    """How a job's Spark session is to be made and its result shown: ``--master``, ``--conf`` and ``--json``."""

    master: str | None
    confs: tuple[str, ...]
    as_json: bool = False

    def open(self, name: str, *, short: bool = False) -> Any:
        """The session of the job, as `open_session`. ``short``: there is little to do."""
        return open_session(name, self.master, self.confs, short=short)

    def show(self, result: Mapping[str, Any]) -> None:
        """The result on standard output, as `show_result`."""
        show_result(result, self.as_json)


def spark_options(function: F) -> F:
    """Add ``--master``, ``--conf`` and ``--json`` to a job, which is given them as `launch`.

    With spark-submit the session is there already and they are not needed.
    """

    @functools.wraps(function)
    def with_launch(*, master: str | None, confs: tuple[str, ...], as_json: bool, **others: Any) -> Any:
        expect_jvm_options(lambda: _driver_java_options(confs))
        try:
            return function(launch=Launch(master, confs, as_json), **others)
        except OptionError as error:
            raise click.UsageError(str(error)) from None
        except Exception as error:
            if (message := python_trouble(error)) is None:
                raise
            raise click.ClickException(message) from None

    decorated = click.option("--json", "as_json", is_flag=True, help="Print the result as one JSON object.")(
        with_launch
    )
    decorated = click.option(
        "--conf", "confs", multiple=True, metavar="KEY=VALUE", help="Spark configuration property; repeatable."
    )(decorated)
    help_text = "Spark master, or sc://HOST:PORT of a Spark Connect server. Default: SPARK_REMOTE, else local[*]."
    return cast(F, click.option("--master", help=help_text)(decorated))


def _settings(confs: tuple[str, ...]) -> dict[str, str]:
    """What a JVM that this process starts is configured with."""
    return {**spark_defaults(), **pairs(confs, "--conf")}


def _driver_java_options(confs: tuple[str, ...]) -> str:
    settings = _settings(confs)
    return " ".join(settings.get(key, "") for key in _JAVA_OPTIONS)


def kafka_options(function: F) -> F:
    """Add `cluster_options` and ``--option`` to a job, which is given its source's or sink's options as `kafka`."""

    @functools.wraps(function)
    def with_kafka(*, kafka: dict[str, str], options: tuple[str, ...], **others: Any) -> Any:
        return function(kafka={**kafka, **pairs(options, "--option")}, **others)

    decorated = click.option(
        "--option",
        "options",
        multiple=True,
        metavar="KEY=VALUE",
        help="Option for the odradek Spark source or sink; repeatable.",
    )(with_kafka)
    return cluster_options(cast(F, decorated))


def cluster_options(function: F) -> F:
    """Add ``--bootstrap-server`` and ``--command-config`` to a job, which is given the connection options as `kafka`.

    `odradek spark` knows the cluster of the `odradek dev` that runs, but spark-submit knows none.
    """

    @functools.wraps(function)
    def with_cluster(*, bootstrap_server: str, **others: Any) -> Any:
        meta = click.get_current_context().meta
        meta[CLIENT_SETTINGS] = _client_settings(meta.get(_COMMAND_CONFIG))
        return function(kafka={BOOTSTRAP: bootstrap_server, **_security_of(meta[CLIENT_SETTINGS])}, **others)

    decorated = click.option(
        "--command-config",
        type=click.Path(exists=True, dir_okay=False, path_type=Path),
        envvar="ODRADEK_COMMAND_CONFIG",
        is_eager=True,
        expose_value=False,
        callback=_remember,
        help="Properties file with Kafka client settings: security.protocol, sasl.*, ssl.*.",
    )(with_cluster)
    return cast(
        F,
        click.option(
            "--bootstrap-server",
            "-b",
            callback=_or_the_running_cluster,
            envvar="ODRADEK_BOOTSTRAP_SERVERS",
            help="Comma-separated host:port list of bootstrap brokers.  [default: the running `odradek dev`]",
        )(decorated),
    )


def security_options(file: Path | None) -> dict[str, str]:
    """The options that secure connections as that properties file says. Raises click.UsageError."""
    return _security_of(_client_settings(file))


def _client_settings(file: Path | None) -> dict[str, str]:
    if file is None:
        return {}
    try:
        return with_java_keys(parse_client_file(read_text(file, PROPERTIES), parse_properties))
    except (OSError, ValueError) as error:
        raise click.UsageError(f"--command-config {file}: {error}") from None


def _security_of(settings: Mapping[str, str]) -> dict[str, str]:
    return {f"kafka.{name}": value for name, value in settings.items() if name.startswith(SECURITY_KEYS)}


def _remember(context: click.Context, _: click.Parameter, value: Path | None) -> None:
    context.meta[_COMMAND_CONFIG] = value


def topic_options(function: F) -> F:
    """Add ``--topics`` and ``--pattern`` to a job, which is given the source's option for them as `chosen`."""

    @functools.wraps(function)
    def with_topics(*, topics: str, pattern: bool, **others: Any) -> Any:
        return function(chosen={"subscribePattern" if pattern else "subscribe": topics}, **others)

    decorated = click.option("--pattern", is_flag=True, help="Treat --topics as a regular expression.")(with_topics)
    help_text = "Comma-separated topics, or a regular expression with --pattern."
    return cast(F, click.option("--topics", required=True, help=help_text)(decorated))


def _or_the_running_cluster(context: click.Context, parameter: click.Parameter, value: str | None) -> str:
    if value:
        try:
            parse_bootstrap(value)
        except ValueError as error:
            raise click.BadParameter(str(error)) from None
        return value
    find: Callable[[], tuple[str, Path | None]] | None = context.meta.get(RUNNING_CLUSTER)
    if find is None:
        raise click.MissingParameter(ctx=context, param=parameter)
    servers, file = find()
    if context.meta[_COMMAND_CONFIG] is None:
        context.meta[_COMMAND_CONFIG] = file
    return servers


def pairs(items: tuple[str, ...], option: str) -> dict[str, str]:
    """KEY=VALUE items as a mapping. Raises click.UsageError."""
    found = {}
    for item in items:
        key, equals, value = item.partition("=")
        if not key or not equals:
            raise click.UsageError(f"{option} {item!r} is not KEY=VALUE")
        found[key] = value
    return found


def open_session(name: str, master: str | None, confs: tuple[str, ...], *, short: bool = False) -> Any:
    """A Spark session in UTC with our formats registered; an existing one is used as it is.

    ``short`` says that there is little to do: a JVM of our own then starts with what suits a few seconds. ``--conf``
    comes before that. The executors of a cluster are sent Odradek if they lack it. Raises click.ClickException where
    Spark, Java or a library is missing.
    """
    require_spark()
    from pyspark.sql import SparkSession

    from odradek.spark_jobs.connector.patches.interpreter import is_local
    from odradek.spark_jobs.connector.patches.jvm_log import hide_warnings, mute
    from odradek.spark_jobs.source import register

    remote = remote_url(master)
    builder, is_own = SparkSession.builder.appName(f"odradek {name}"), False
    is_new = remote is None and SparkSession.getActiveSession() is None
    if remote is not None:
        builder = builder.remote(remote).config(map={**pairs(confs, "--conf")})
    elif is_new:
        said, is_own = pairs(confs, "--conf"), "PYSPARK_GATEWAY_PORT" not in os.environ
        settings = _settings(confs) if is_own else said
        launched = launch_settings(chosen_master(master, settings), short)
        launched = {key: value for key, value in launched.items() if key == PYTHON or key not in settings}
        if PYTHON in launched and PYTHON not in said:
            if "SPARK_HOME" not in os.environ:  # of another Spark the zips may be of another version
                launched[PYTHON] = python_with_folder(launched[PYTHON])
            # PySpark tells its workers' Python from the environment alone, when the context is made.
            os.environ["PYSPARK_PYTHON"] = launched[PYTHON]
        if is_own and _UMASK not in settings and chosen_master(master, settings).startswith("local"):
            launched[_UMASK] = _NOT_FOR_OTHERS
        launched |= _keep_on_loopback(master, settings, is_own=is_own)
        progress = {"spark.ui.showConsoleProgress": str(sys.stderr.isatty()).lower()}
        for key, value in {**progress, **_NO_CALL_SITES, **launched, **said}.items():
            builder = builder.config(key, value)
        if master is not None:
            builder = builder.master(master)
        if is_own:  # the jobs exchange only Arrow data with Spark
            warnings.filterwarnings("ignore", "PySpark does not yet fully support pandas", FutureWarning)
    try:
        spark = builder.getOrCreate()
    except Exception as error:
        raise click.ClickException(f"cannot start Spark: {error}") from None
    spark.conf.set("spark.sql.session.timeZone", "UTC")
    if is_own and not is_connect(spark):
        hide_warnings(spark, _NEEDLESS_WARNINGS)
    if is_new and uses_executors(name) and not is_connect(spark) and not is_local(spark.sparkContext):
        unmute = mute(spark, _TASK_FAILURES)
        try:
            for note in prepare_executors(spark.sparkContext, name):
                say(note)
        finally:
            unmute()
    register(spark)
    return spark


def _keep_on_loopback(master: str | None, settings: Mapping[str, str], *, is_own: bool) -> dict[str, str]:
    """On a local master, keep Spark's ports off the network, because they ask for no login. Returns settings for that.

    Only SPARK_LOCAL_IP binds the web UI. The JVM of spark-submit runs already, so its UI is turned off instead.
    """
    from pyspark import SparkConf, SparkContext

    if not is_own:
        SparkContext._ensure_initialized()
        settings = {**dict(SparkConf().getAll()), **settings}
    if _LOCAL_IP in os.environ or not chosen_master(master, settings).startswith("local"):
        return {}
    if is_own:
        os.environ[_LOCAL_IP] = _LOOPBACK
        return {}
    wanted = {"spark.driver.host": _LOOPBACK, "spark.ui.enabled": "false"}
    return {key: value for key, value in wanted.items() if key not in settings}


def remote_url(master: str | None) -> str | None:
    """The Spark Connect server that ``--master`` names or, without that option, SPARK_REMOTE."""
    if master is None:
        return os.environ.get("SPARK_REMOTE") or None
    return master if master.startswith("sc://") else None


def is_connect(spark: Any) -> bool:
    """Whether the session is a Spark Connect client, which has no JVM and no SparkContext."""
    return type(spark).__module__.startswith("pyspark.sql.connect")


def launch_settings(master: str | None, short: bool, environment: Mapping[str, str] = os.environ) -> dict[str, str]:
    """What a session of this process on this machine wants; nothing for spark-submit, whose JVM runs already.

    Its Python workers are of the Python that runs the job, which is where our packages are: Spark would take whatever
    ``python3`` is first on the path.
    """
    if "PYSPARK_GATEWAY_PORT" in environment or not (master or "local").startswith("local"):
        return {}
    settings = dict(SHORT_LIVED) if short else {}
    if "PYSPARK_PYTHON" not in environment:
        settings[PYTHON] = sys.executable
    return settings


def say(text: str) -> None:
    """Progress goes to standard error, so that results can be piped."""
    print(text, file=sys.stderr, flush=True)


def show_result(result: Mapping[str, Any], as_json: bool) -> None:
    """The result as one JSON object, or as lines for a person."""
    if as_json:
        click.echo(json.dumps(result))
        return
    for key, value in result.items():
        if isinstance(value, list):
            click.echo(f"{key}:" if value else f"{key}: none")
            for row in value:
                click.echo(
                    "  " + ("  ".join(f"{k}={v}" for k, v in row.items()) if isinstance(row, dict) else str(row))
                )
        else:
            click.echo(f"{key}: {value}")


def class_is_there(spark: Any, name: str) -> bool:
    """Whether the session's JVM can load a class, from Spark's jars or the user's."""
    return bool(getattr(spark._jvm, "org.apache.spark.util.Utils").classIsLoadable(name))


def heap_bytes(spark: Any) -> int:
    """The most memory that the driver's JVM may use."""
    return int(getattr(spark._jvm, "java.lang.Runtime").getRuntime().maxMemory())


class Files:
    """Files below a base path, through Hadoop's file systems: local, HDFS, object stores."""

    def __new__(cls, spark: Any, base: str) -> Files:
        return cast(Files, ConnectFiles(spark, base)) if is_connect(spark) else super().__new__(cls)

    def __init__(self, spark: Any, base: str) -> None:
        self._jvm = spark._jvm
        self._path_class = getattr(self._jvm, "org.apache.hadoop.fs.Path")  # each dot would search all jars
        self._base = self._path_class(base)
        self._fs = self._base.getFileSystem(spark._jsc.hadoopConfiguration())
        qualified = self._fs.makeQualified(self._base)
        self._root, self.uri = qualified.toUri().getPath(), str(qualified.toString())

    def path(self, name: str) -> Any:
        """A path below the base."""
        return self._path_class(self._base, name) if name else self._base

    def exists(self, name: str) -> bool:
        """Whether a file or folder is there."""
        return bool(self._fs.exists(self.path(name)))

    def list(self, name: str, suffix: str = "") -> list[tuple[str, int]]:
        """All files below a folder, with names relative to the base and sizes; sorted. Empty when it is not there."""
        if not self.exists(name):
            return []
        found = []
        files = self._fs.listFiles(self.path(name), True)
        while files.hasNext():
            each = files.next()
            path = str(each.getPath().toUri().getPath())
            if path.endswith(suffix):
                found.append((path[len(self._root) :].lstrip("/"), int(each.getLen())))
        return sorted(found)

    def children(self, name: str) -> builtins.list[str]:
        """The sorted names of a directory's entries. Empty if it does not exist."""
        if not self.exists(name):
            return []
        return sorted(str(each.getPath().getName()) for each in self._fs.listStatus(self.path(name)))

    def change(self, moves: Sequence[Sequence[str]], deletions: Sequence[str]) -> None:
        """Move the files that still exist, then delete others. Safe to repeat."""
        for source, target in moves:
            if self.exists(source):
                if self.exists(target):  # an object store renames by copying, and was interrupted after the copy
                    self.delete(target)
                self.move(source, target)
        for name in deletions:
            self.delete(name)

    def move(self, source: str, target: str) -> None:
        """Rename; the target's folder is made. Raises OSError when the file system refuses."""
        self._fs.mkdirs(self.path(target).getParent())
        if not self._fs.rename(self.path(source), self.path(target)):
            raise OSError(f"{source} could not be renamed to {target}")

    def delete(self, name: str) -> None:
        """Delete a file or a folder with all in it, if there."""
        self._fs.delete(self.path(name), True)

    def write(self, name: str, text: str) -> None:
        """Write a file as a whole: under another name first, then renamed."""
        partial = f"{name}.partial"
        out = self._fs.create(self.path(partial), True)
        try:
            out.write(bytearray(text.encode()))
            out.hsync()
        finally:
            out.close()
        self.move(partial, name)

    def read(self, name: str) -> str:
        """The text of a small file."""
        stream = self._fs.open(self.path(name))
        try:
            return str(self._io.toString(stream, "UTF-8"))
        finally:
            stream.close()

    def line_with(self, name: str, text: str) -> str | None:
        """The first line of a file that contains a text. What follows it is not read."""
        stream = self._fs.open(self.path(name))
        try:
            lines = self._io.lineIterator(stream, "UTF-8")
            return next((str(line) for line in lines if text in line), None)
        finally:
            stream.close()

    @functools.cached_property
    def _io(self) -> Any:
        return getattr(self._jvm, "org.apache.commons.io.IOUtils")


def unsplit(options: Mapping[str, str]) -> dict[str, str]:
    """The source's options, without the splitting that a store brings by default."""
    has_store = any(name.lower() == "odradek.remote.store" for name in options)
    return {**options, _SPLIT_BYTES: "0"} if has_store else dict(options)
