"""The engine and the images, once for the suite."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from odradek.dev.ports import free_ports
from tests.docker.engine import (
    BASE_TAG,
    KAFKA_SCRIPT,
    ZOOKEEPER_SCRIPT,
    Engine,
    EngineUnavailableError,
    build_base,
    build_java_image,
    build_program_image,
    build_wheelhouse,
    compose_command,
    engine,
    remove_wheelhouse,
    zookeeper_jars,
)
from tests.docker.stack import Stack
from tests.reference import kafka
from tests.spark.s3 import weed_program
from tests.support.prerequisites import unavailable


@pytest.fixture(scope="session")
def bare_docker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Engine]:
    """An engine with the base image."""
    # A short path: unix sockets have a limit of 107 bytes.
    directory = tmp_path_factory.mktemp("d")
    try:
        compose_command()
        with engine(directory) as own:
            build_base(own, directory)
            yield own
    except EngineUnavailableError as error:
        unavailable(f"no containers here: {error}")


@pytest.fixture(scope="session")
def docker(bare_docker: Engine, tmp_path_factory: pytest.TempPathFactory) -> Engine:
    """An engine with the base image and a wheelhouse on the host."""
    build_wheelhouse(sys.executable, extra="security,oauth,zookeeper-sasl,s3,schemas")
    directory = tmp_path_factory.mktemp("z")
    build_java_image(bare_docker, directory, "odradek-test-zookeeper:1", zookeeper_jars(), ZOOKEEPER_SCRIPT)
    return bare_docker


@pytest.fixture(scope="session")
def kafka_image(docker: Engine, tmp_path_factory: pytest.TempPathFactory) -> str:
    """An image of Apache Kafka 3.9.1, from the jars of the reference."""
    jars = sorted(kafka.require().glob("*.jar"))
    build_java_image(docker, tmp_path_factory.mktemp("k"), "odradek-test-kafka:1", jars, KAFKA_SCRIPT)
    return "odradek-test-kafka:1"


@pytest.fixture
def spark_wheelhouse(docker: Engine) -> Iterator[Callable[[], None]]:
    """Builds the wheels of the Spark image when called; they are removed at the end, for they are large."""
    try:
        yield lambda: build_wheelhouse(sys.executable, "wheelhouse-spark", "spark,s3")
    finally:
        remove_wheelhouse("wheelhouse-spark")


@pytest.fixture
def stack(docker: Engine, tmp_path: Path) -> Iterator[Stack]:
    """The compose cluster, up; taken down with its volumes at the end."""
    stack = Stack(docker, base_image=BASE_TAG, zookeeper_image="odradek-test-zookeeper:1")
    try:
        stack.up()
        yield stack
    finally:
        stack.down()


@pytest.fixture
def secured(docker: Engine, tmp_path: Path) -> Iterator[Stack]:
    """Up, with the files for clients in ``tmp_path / "security"``."""
    made = Stack(
        docker,
        base_image=BASE_TAG,
        zookeeper_image="odradek-test-zookeeper:1",
        files=("docker-compose.secure.yml",),
        security_directory=tmp_path / "security",
    )
    try:
        made.compose("up", "-d", "--build")
        docker.run("docker", "cp", f"{made.container('broker-0')}:/security/host", str(tmp_path / "security"))
        docker.environment["ODRADEK_COMMAND_CONFIG"] = str(tmp_path / "security" / "admin.properties")
        made.wait(3)
        yield made
    finally:
        docker.environment.pop("ODRADEK_COMMAND_CONFIG", None)
        made.down()


@pytest.fixture
def tiered(docker: Engine, tmp_path: Path) -> Iterator[Stack]:
    """Up, with the S3 server."""
    build_program_image(docker, tmp_path, "odradek-test-s3:1", Path(weed_program()))
    files = ("docker-compose.tiered.yml",)
    made = Stack(docker, base_image=BASE_TAG, zookeeper_image="odradek-test-zookeeper:1", files=files)
    made.variables |= {"S3_IMAGE": "odradek-test-s3:1", "S3_PORT": str(free_ports(1)[0])}
    try:
        made.up()
        yield made
    finally:
        made.down()
