"""Selects the jars and settings that Delta Lake, Iceberg and S3 need on the installed Spark, before a JVM starts."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import NamedTuple

import click

from odradek.spark_jobs.driver.installation import chosen_master, spark_defaults, spark_home
from odradek.spark_jobs.driver.session import Launch, pairs, remote_url
from odradek.spark_jobs.tables.jars.cache import local_jars
from odradek.spark_jobs.tables.jars.repositories import SPARK_REPOSITORIES, without_logins

DELTA, ICEBERG = "delta", "iceberg"
DELTA_SETTINGS = {
    "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
    "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
}
_TITLES = {DELTA: "Delta Lake", ICEBERG: "Apache Iceberg"}
_ARTIFACTS = {DELTA: "delta-spark", ICEBERG: "iceberg-spark-runtime"}
# By Spark's minor version. Each of these jars uses Spark's internal classes and loads on that version only.
_VERSIONS = {
    DELTA: {"4.0": "4.4.1", "4.1": "4.4.1", "4.2": "4.4.1", "4.3": "4.5.0"},
    ICEBERG: {"4.0": "1.12.0", "4.1": "1.12.0"},
}
_DELTA_MODULES = ("storage", "kernel-api", "kernel-defaults", "kernel-unitycatalog")
_ACCELERATOR = "software.amazon.s3.analyticsaccelerator:analyticsaccelerator-s3"
# The dependencies of hadoop-aws, by Hadoop's version.
_S3 = {
    "3.4.1": ("software.amazon.awssdk:bundle:2.24.6",),
    "3.4.2": ("software.amazon.awssdk:bundle:2.29.52", f"{_ACCELERATOR}:1.2.1"),
    "3.5.0": ("software.amazon.awssdk:bundle:2.35.4", f"{_ACCELERATOR}:1.3.1"),
}
_JARS, _CLASS_PATH, _EXTENSIONS = "spark.jars", "spark.driver.extraClassPath", "spark.sql.extensions"
_PACKAGES = "spark.jars.packages"
_SNAPSHOT_TASKS = "spark.databricks.delta.snapshotPartitions"


class Installation(NamedTuple):
    """The Spark that PySpark would start: the names of its jars, and its ``spark-defaults.conf``."""

    jars: tuple[str, ...]
    defaults: Mapping[str, str]

    @classmethod
    def find(cls) -> Installation:
        """Find the Spark in SPARK_HOME, or else PySpark's own. Raises click.ClickException."""
        return cls(tuple(each.name for each in spark_home().glob("jars/*.jar")), spark_defaults())

    def version_of(self, artifact: str) -> str:
        """The version of one of its jars. Raises click.ClickException."""
        for name in self.jars:
            if found := re.fullmatch(rf"{artifact}(?:_2\.\d+)?-(\d.*)\.jar", name):
                return found[1]
        raise click.ClickException(f"the Spark installation has no {artifact} jar; check SPARK_HOME")


def format_jars(kind: str, spark_version: str) -> list[str]:
    """The coordinates of a table format's jars, its Spark runtime first.

    Raises click.ClickException, which names the Spark version to install, if there is no runtime for this one.
    """
    minor = ".".join(spark_version.split(".")[:2])
    version = _VERSIONS[kind].get(minor)
    if version is None:
        raise click.ClickException(
            f"{_TITLES[kind]} has no known runtime for Spark {spark_version}; supported versions: "
            f"{', '.join(_VERSIONS[kind])}. Install one with: pip install 'pyspark=={max(_VERSIONS[kind])}.*', or "
            f"supply a {_ARTIFACTS[kind]} jar for this Spark with --conf spark.jars=FILE"
        )
    if kind == ICEBERG:
        return [f"org.apache.iceberg:iceberg-spark-runtime-{minor}_2.13:{version}"]
    return [f"io.delta:delta-{module}:{version}" for module in (f"spark_{minor}_2.13", *_DELTA_MODULES)]


def s3_jars(hadoop_version: str) -> list[str]:
    """The coordinates of the S3A connector's jars. Raises click.ClickException for an unknown version."""
    connector = f"org.apache.hadoop:hadoop-aws:{hadoop_version}"
    if hadoop_version not in _S3:
        raise click.ClickException(
            f"no S3 jars are known for Hadoop {hadoop_version}; add --conf spark.jars.packages={connector}"
        )
    return [connector, *_S3[hadoop_version]]


def with_jars(launch: Launch, path: str, kind: str | None = None) -> Launch:
    """The launch with the jars and settings for a table format, if any, and for the file system of ``path``.

    Jars that the user or the installation provides are not added again, and the user's settings are kept. A Spark that
    is already running is left as it is. Raises click.ClickException.
    """
    is_s3 = path.startswith(("s3a://", "s3://"))
    if not (is_s3 or kind in _VERSIONS) or not _starts_jvm(launch):
        return _without_logins(launch, {})
    spark = Installation.find()
    given = {**spark.defaults, **pairs(launch.confs, "--conf")}
    lists = [given.get(key, "") for key in (_JARS, _PACKAGES, _CLASS_PATH)]
    provided = " ".join([*spark.jars, *lists, os.environ.get("PYSPARK_SUBMIT_ARGS", "")])
    needed: list[str] = []
    if kind in _VERSIONS and _ARTIFACTS[kind] not in provided:
        needed += format_jars(kind, spark.version_of("spark-core"))
    if is_s3 and "hadoop-aws" not in provided:
        needed += s3_jars(spark.version_of("hadoop-client-api"))
    defaults = {**(DELTA_SETTINGS if kind == DELTA else {}), **(_s3_settings(path) if is_s3 else {})}
    added = {key: value for key, value in defaults.items() if key not in given}
    if kind == DELTA and DELTA_SETTINGS[_EXTENSIONS] not in given.get(_EXTENSIONS, ""):
        added[_EXTENSIONS] = ",".join(filter(None, [given.get(_EXTENSIONS), DELTA_SETTINGS[_EXTENSIONS]]))
    if needed:
        # Local executors share the driver's class path; spark.jars would copy the AWS SDK (600 MB) at every start.
        is_local = re.fullmatch(r"local(\[.*\])?", chosen_master(launch.master, given))
        if is_local and kind == DELTA and _SNAPSHOT_TASKS not in given:
            added[_SNAPSHOT_TASKS] = str(os.cpu_count() or 1)  # Delta's default of 50 is for a cluster
        key, separator = (_CLASS_PATH, os.pathsep) if is_local else (_JARS, ",")
        files = local_jars(needed, given.get(SPARK_REPOSITORIES, ""))
        added[key] = separator.join(filter(None, [given.get(key), *map(str, files)]))
    launch = _without_logins(launch, spark.defaults)
    return launch._replace(confs=(*launch.confs, *(f"{key}={value}" for key, value in added.items())))


def _without_logins(launch: Launch, defaults: Mapping[str, str]) -> Launch:
    """Return the launch without the logins in its repositories, unless Spark itself downloads packages.

    PySpark puts settings into the JVM's command line.
    """
    if _PACKAGES in {**defaults, **pairs(launch.confs, "--conf")}:
        return launch
    start = f"{SPARK_REPOSITORIES}="
    confs = [start + without_logins(each[len(start) :]) if each.startswith(start) else each for each in launch.confs]
    return launch._replace(confs=tuple(confs))


def _starts_jvm(launch: Launch) -> bool:
    try:
        from pyspark.sql import SparkSession
    except ImportError:
        return False  # opening the session reports it
    is_running = "PYSPARK_GATEWAY_PORT" in os.environ or remote_url(launch.master) is not None
    return not is_running and SparkSession.getActiveSession() is None


def _s3_settings(path: str) -> dict[str, str]:
    """The endpoint and region of the standard AWS variables. S3A reads the credentials from them itself."""
    found = {}
    if path.startswith("s3://"):
        found["spark.hadoop.fs.s3.impl"] = "org.apache.hadoop.fs.s3a.S3AFileSystem"
        found["spark.hadoop.fs.AbstractFileSystem.s3.impl"] = "org.apache.hadoop.fs.s3a.S3A"
    if endpoint := os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL"):
        found["spark.hadoop.fs.s3a.endpoint"] = endpoint
        found["spark.hadoop.fs.s3a.path.style.access"] = "true"
    if region := os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION"):
        found["spark.hadoop.fs.s3a.endpoint.region"] = region
    return found
