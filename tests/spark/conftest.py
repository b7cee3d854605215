"""A real Spark session and a real cluster for the pipeline's tests."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from tests.spark import connector
from tests.support.cluster import KAFKA4, Cluster, python_environment, running_cluster


@pytest.fixture(scope="session")
def spark(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """``local[2]`` with our source registered, and Spark's own connector where it can be had."""
    # Only long tests use the connector, which Maven would have to fetch.
    has_connector = any(item.get_closest_marker("long") for item in request.session.items)
    with local_session(tmp_path_factory.mktemp("warehouse"), has_connector=has_connector) as session:
        yield session


@contextlib.contextmanager
def local_session(warehouse, tasks=2, has_connector=True):
    from pyspark.sql import SparkSession

    from odradek.spark_jobs.source import register
    from odradek.spark_jobs.workers.package import python_with_folder

    os.environ.update(python_environment())
    # From its zip, each worker would compile PySpark again, and Spark gives a worker only 10 s to start.
    os.environ["PYSPARK_PYTHON"] = python_with_folder(sys.executable)
    session = (
        SparkSession.builder.master(f"local[{tasks}]")
        .appName("odradek-tests")
        .config("spark.ui.enabled", "false")
        .config("spark.ui.showConsoleProgress", "false")
        .config("spark.driver.host", "127.0.0.1")
        .config("spark.driver.bindAddress", "127.0.0.1")
        .config("spark.driver.memory", "2g")
        # Short queries on few cores: the optimizing compiler and a parallel collector take more than they give.
        .config("spark.driver.extraJavaOptions", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
        .config("spark.jars", ",".join(map(str, connector.available() if has_connector else ())))
        .config("spark.sql.shuffle.partitions", "2")
        .config("spark.sql.warehouse.dir", str(warehouse))
        .getOrCreate()
    )
    session.sparkContext.setLogLevel("ERROR")
    register(session)
    try:
        yield session
    finally:
        session.stop()


@pytest.fixture
def pushdown(spark: Any) -> Iterator[None]:
    """Filters are pushed to the source, as with ``register(spark, pushdown=True)``."""
    from odradek.spark_jobs.source import PUSHDOWN

    spark.conf.set(PUSHDOWN, "true")
    yield
    spark.conf.unset(PUSHDOWN)


# So that consumers may read from the replica in their rack.
SETTINGS = {"replica.selector.class": "org.apache.kafka.common.replica.RackAwareReplicaSelector"}
RACKS = {number: {"broker.rack": f"rack-{number}"} for number in range(3)}


@pytest.fixture(scope="session")
def cluster(zookeeper: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three brokers of ours for most tests."""
    place = tmp_path_factory.mktemp("spark")
    with running_cluster(["odradek"] * 3, place, f"{zookeeper}/spark", SETTINGS | KAFKA4, RACKS) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def apache(zookeeper: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Three brokers of Apache Kafka: the source and the sink work with any compatible broker."""
    place = tmp_path_factory.mktemp("apache")
    with running_cluster(["kafka"] * 3, place, f"{zookeeper}/apache", SETTINGS, RACKS) as cluster:
        yield cluster


@pytest.fixture(params=["cluster", "apache"], ids=["odradek", "kafka"])
def three(request: pytest.FixtureRequest) -> Cluster:
    """Three brokers of either kind."""
    found: Cluster = request.getfixturevalue(request.param)
    assert len(found.running) == 3
    return found
