"""The compose cluster, really run (about 10 minutes).

All in one file: files run side by side, and there is one folder of wheels and one base image.
"""

from __future__ import annotations

import json
import re
import sysconfig
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaError, Producer

from odradek import Cluster
from odradek.dev.ports import free_ports, is_listening
from odradek.timer.polling import wait_until
from tests.docker.engine import BASE_TAG, JAVA_TAG, Engine, build_program_image
from tests.docker.including import Including
from tests.docker.stack import SERVICES, Load, Stack, busy
from tests.support.cluster import CLOCK, ROOT
from tests.support.deliveries import delivery_error
from tests.support.polling import eventually
from tests.support.prerequisites import require
from tests.support.registry import Rest, avro

pytestmark = pytest.mark.timeout(2400)


def registry_of(stack, scheme="http", **client):
    """A client of the healthy registry, which is published on the loopback interface only."""
    assert wait_until(lambda: stack.health("registry") == "healthy", CLOCK, 120_000), stack.logs("registry")
    (published,) = stack.inspect("registry")["HostConfig"]["PortBindings"].values()
    assert published == [{"HostIp": "127.0.0.1", "HostPort": str(stack.registry_port)}]
    return Rest(f"{scheme}://127.0.0.1:{stack.registry_port}", **client)


def test_the_schema_registry(stack):
    proto = 'syntax = "proto3"; message Order { int64 id = 1; }'
    assert registry_of(stack).register("orders-value", proto, schemaType="PROTOBUF") == 1
    stack.compose("up", "-d", "--force-recreate", "--no-deps", "registry")
    assert registry_of(stack).get("/subjects") == ["orders-value"]
    assert stack.exec("broker-0", "odradek", "schemas", "list", "--schema-registry=http://registry:8081").split() == [
        "orders-value"
    ]
    assert stack.make("cluster-up").endswith(f"ready: bootstrap.servers={stack.bootstrap}\n")


@pytest.fixture
def shop(docker, tmp_path):
    made = Including(docker, tmp_path)
    yield made
    made.compose("down", "--volumes", "--timeout", "30")


def test_a_developers_project_includes_the_cluster(shop):
    (shop.docker / "server.properties").write_text("log.retention.hours=7\r\nmin.insync.replicas=1\r\n")
    with (shop.docker / ".env").open("a") as variables:
        variables.write("KAFKA_NUM_PARTITIONS=5\nKAFKA_DEFAULT_REPLICATION_FACTOR=1\n")
    shop.compose("up", "--wait")
    for number, service in enumerate(SERVICES):
        settings = shop.compose("exec", "-T", service, "cat", "/tmp/odradek/effective.properties").split()
        assert {"log.retention.hours=7", "min.insync.replicas=1", "num.partitions=5"} <= set(settings)
        assert "KAFKA_DEFAULT_REPLICATION_FACTOR in docker/.env has no effect" in shop.compose("logs", service)
        assert f"[KafkaServer id={number}] started" in shop.compose("logs", service)

    # No command compiles a module.
    for command in ("odradek topics list", "kafka-topics --bootstrap-server localhost:9092 --list"):
        imports = shop.compose("exec", "-T", "broker-0", "sh", "-c", f"PYTHONVERBOSE=1 {command} 2>&1")
        assert "import 'json'" in imports
        assert re.findall(r"code object from (/.*)", imports) == []

    # Only a container that takes the host's port gets the hint.
    assert produce({"bootstrap.servers": shop.stack.bootstrap}, "orders") is None
    assert "loopback" not in shop.compose("logs")
    for _ in range(2):
        shop.compose("exec", "-T", "registry", "odradek", "topics", "list", "-b", "broker-0:9092")
    [hint] = [line for line in shop.compose("logs").splitlines() if "loopback" in line]
    assert "broker-0:19092" in hint

    # The health checks leave no lines in ZooKeeper's log.
    before = shop.compose("logs", "zookeeper")
    time.sleep(10)
    assert shop.compose("logs", "zookeeper") == before

    # A frozen broker is reported, and so is its return.
    shop.compose("kill", "--signal=SIGSTOP", "broker-2")
    eventually(lambda: "(unhealthy)" in shop.compose("ps", "broker-2"), "the verdict", 120)
    shop.compose("kill", "--signal=SIGCONT", "broker-2")
    eventually(lambda: "(healthy)" in shop.compose("ps", "broker-2"), "the recovery", 120)


def test_a_users_log_directory_and_proxy(shop):
    def run(*command):
        return shop.compose("exec", "-T", "broker-0", *command)

    with (shop.docker / ".env").open("a") as variables:
        variables.write("KAFKA_LOG_DIRS=/tmp/kafka-logs\nHTTP_PROXY=http://127.0.0.1:9\nNO_PROXY=shop.example\n")
    shop.compose("up", "--wait")
    shop.stack.create_topic("kept")
    load = Load(shop.stack, "kept")
    load.send(30)
    load.finish()
    shop.compose("stop")
    shop.compose("up", "--wait")
    assert shop.stack.read_all("kept") == load.acknowledged
    assert "log.dirs names /tmp/kafka-logs, on a tmpfs" in shop.compose("logs", "broker-0")

    registry = "--schema-registry=http://registry:8081"
    script = f"""echo '"string"' > /tmp/a.avsc; echo '"apples"' | odradek produce orders {registry}"""
    run("sh", "-c", f"{script} --value-schema-file /tmp/a.avsc")
    assert "apples" in run("odradek", "consume", "orders", "--exit-at-end", registry)
    assert "shop.example" in run("printenv", "no_proxy").strip().split(",")


def test_brokers_with_a_twentieth_of_a_core(shop):
    shop.override({service: {"cpus": 0.05} for service in SERVICES})
    shop.compose("up", "--wait")
    assert produce({"bootstrap.servers": shop.stack.bootstrap}, "orders") is None
    for container in shop.compose("ps", "--quiet", *SERVICES).split():
        [found] = json.loads(shop.stack.engine.run("docker", "inspect", container).stdout)
        assert (found["HostConfig"]["NanoCpus"], found["RestartCount"]) == (50_000_000, 0)
        assert found["State"]["Health"]["Status"] == "healthy"


def test_life_of_the_cluster(stack: Stack, spark_wheelhouse: Callable[[], None]) -> None:
    """One cluster, everything that can happen to it; nothing acknowledged is lost in any of it."""
    stack.create_topic("life")
    load = Load(stack, "life")
    load.send(300)
    load.finish()

    # From inside, by the names of the containers.
    inside = stack.exec("broker-1", "odradek", "topics", "list", "--bootstrap-server", "broker-0:19092")
    assert "life" in inside.split()
    stack.exec("broker-2", "odradek", "produce", "inside", "-b", "broker-0:19092", stdin="a\nb\n")
    shown = stack.exec(
        "broker-0", "odradek", "consume", "inside", "-b", "broker-2:19092", "--from-beginning", "--max", "2"
    )
    assert sorted(shown.split()) == ["a", "b"]

    # The image: not root, nothing to be written but the volume and memory, and it says how it is.
    compiled = "from odradek.platform.compiled import is_compiled; print(is_compiled())"
    assert stack.exec("broker-0", "python", "-c", compiled).strip() == "True"
    assert stack.exec("broker-0", "id", "-u").strip() == "10001"
    write = "for place in / /opt /etc /tmp /var/lib/odradek/data; do echo > $place/tried && echo $place; done; true"
    assert stack.exec("broker-0", "sh", "-c", write).split() == ["/tmp", "/var/lib/odradek/data"]
    assert wait_until(lambda: stack.health("broker-0") == "healthy", CLOCK, 60_000)

    # A killed container comes back.
    stack.engine.run("docker", "kill", stack.container("broker-1"))
    load.send(300)
    load.finish_if_replicated()
    stack.engine.run("docker", "start", stack.container("broker-1"))
    stack.wait(3)
    load.finish()

    # A broker cut off its network is left behind and catches up.
    container = stack.container("broker-2")
    network = f"{stack.project}_cluster"
    stack.engine.run("docker", "network", "disconnect", network, container)
    load.send(300)
    load.finish_if_replicated()
    stack.engine.run("docker", "network", "connect", "--alias", "broker-2", network, container)
    stack.wait(3)
    load.finish()

    # Another version of the image, broker by broker, while one writes and one reads.
    stack.create_topic("upgraded")
    with busy(stack, "upgraded"):
        stack.variables["ODRADEK_VERSION"] = "next"
        stack.replace()
    for service in SERVICES:
        container = stack.inspect(service)["Config"]
        assert container["Image"] == f"odradek-test-{service}:next"
        assert container["Labels"]["org.opencontainers.image.version"] == "next"

    # docker stop is a controlled shutdown.
    stack.engine.run("docker", "stop", "--time", "60", stack.container("broker-1"))
    state = stack.inspect("broker-1")["State"]
    assert state["ExitCode"] in (0, 143), state
    assert not state["OOMKilled"]
    assert "controlled shutdown succeeded" in stack.logs("broker-1")

    # All stopped and started again, the data kept.
    stack.compose("stop", "--timeout", "60")
    stack.compose("start")
    stack.wait(3)
    load.send(90)
    load.finish()
    assert stack.read_all("life") == load.acknowledged

    # A PySpark job in a container of its own reads the cluster by the names of the containers.
    spark_wheelhouse()
    printed = stack.spark("topic-report", "--topics", "life", "--json", "--master", "local[2]")
    report = json.loads(printed.splitlines()[-1])
    records = {row["partition"]: row["records"] for row in report["partitions"]}
    assert records == {partition: len(values) for partition, values in load.acknowledged.items()}

    stack.down()
    assert stack.left_behind() == ""


def produce(config: dict[str, Any], topic: str) -> KafkaError | None:
    return delivery_error(Producer({**config, "message.timeout.ms": 30_000}), topic, b"three apples")


READ_USERS = """
import contextlib, logging
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
logging.disable()
client, found = KazooClient("zookeeper:2181"), "refused"
client.start()
with contextlib.suppress(KazooException):
    found = client.get_children("/config/users")
print(found)
"""
"""Asks the cluster's ZooKeeper without a login."""


def test_a_secured_cluster(secured: Stack, tmp_path: Path) -> None:
    """Who is let in, from the host and from inside, and who may what."""
    alice, bob = (json.loads((tmp_path / "security" / f"{user}.json").read_text()) for user in ("alice", "bob"))
    assert produce(alice, "orders") is None
    consumer = Consumer({**bob, "group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    message = consumer.poll(60)
    consumer.close()
    assert message is not None
    assert message.value() == b"three apples"
    refused = produce(bob, "orders")
    assert refused is not None
    assert refused.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED
    stranger = produce({**alice, "sasl.password": "a guess", "message.timeout.ms": 3_000}, "orders")
    assert stranger is not None
    inside = ("odradek", "topics", "list", "-b", "broker-0:19092", "--command-config")
    assert "orders" in secured.exec("broker-1", *inside, "/security/bob.properties").split()
    assert secured.exec("broker-1", "stat", "-c", "%a", "/security/passwords.properties").strip() == "600"
    assert secured.exec("broker-1", "python", "-c", READ_USERS).split() == ["refused"]
    registry = registry_of(secured, "https", authority=tmp_path / "security" / "ca.pem")
    assert registry.call("GET", "/subjects").status == 401
    for name, config, status in (("alice", alice, 200), ("bob", bob, 403)):
        registry.login = name, config["sasl.password"]
        assert registry.try_register("orders-value", avro("Order", "id")).status == status
    assert registry.get("/subjects") == ["orders-value"]
    for port in secured.console_ports:
        with pytest.raises(ConnectionError):
            Rest(f"http://127.0.0.1:{port}").call("GET", "/metrics")
    secured.files = ("docker-compose.yml",)
    secured.compose("up", "-d", "--no-deps", "broker-0")
    eventually(lambda: "OPEN_SECURED_DATA=true" in secured.logs("broker-0"), "the refusal to start without logins")
    secured.make("cluster-down", "KEEP_DATA=no")
    assert secured.left_behind() == ""


GET = """
import sys, urllib.error, urllib.request
try:
    print(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(sys.argv[1], timeout=30).read().decode())
except urllib.error.URLError as error:
    print(getattr(error, "code", type(error.reason).__name__))
"""


def test_only_grafana_reaches_the_metrics_of_a_secured_cluster(secured, docker, tmp_path):
    """Prometheus is Debian's. Grafana's stand-in only keeps its container up."""

    def get(service, url):
        return secured.exec(service, "python3", "-c", GET, url).strip()

    def scraped():
        found = get("secure-grafana", "http://prometheus:9090/api/v1/query?query=up==1")
        return {each["metric"]["instance"] for each in json.loads(found)["data"]["result"]} if found[0] == "{" else None

    for name, program, arguments in (("PROMETHEUS", "prometheus", ()), ("GRAFANA", "sleep", ("infinity",))):
        tag = secured.variables[f"{name}_IMAGE"] = f"odradek-test-{name.lower()}:1"
        (folder := tmp_path / program).mkdir()
        build_program_image(docker, folder, tag, Path(require(program)), program, *arguments)
    secured.variables["GRAFANA_PORT"] = str(free_ports(1)[0])
    secured.files += ("docker-compose.secure-monitoring.yml",)
    secured.up()
    targets = {"registry:8081", *(f"{service}:8080" for service in SERVICES)}
    assert wait_until(lambda: scraped() == targets, CLOCK, 120_000), secured.logs("secure-prometheus")
    assert get("registry", "http://broker-0:8080/metrics") == "401"
    assert get("registry", "http://secure-grafana:9090/-/ready") == "ConnectionRefusedError"
    secured.make("cluster-down", "KEEP_DATA=no")
    assert secured.left_behind() == ""


def test_a_tiered_topic_is_read_from_the_s3_container_after_a_restart(tiered):
    def command(*words):
        return tiered.exec("broker-0", "odradek", *words, "-b", "broker-0:19092")

    command("features", "enable", "tiered-storage", "--force")
    tiered.create_topic("history", **{"remote.storage.enable": "true", "local.retention.ms": "1000"})
    load = Load(tiered, "history")
    load.send(300)
    load.finish()
    is_uploaded = wait_until(
        lambda: command("topics", "describe", "history").count("LocalSize: 0") == 3, CLOCK, 240_000
    )
    assert is_uploaded, tiered.logs("broker-0")
    tiered.compose("stop", "--timeout", "60")
    tiered.up()
    assert tiered.read_all("history") == load.acknowledged
    tiered.down()
    assert tiered.left_behind() == ""


def test_the_image_in_place_of_another(docker: Engine) -> None:
    """What only a real container shows: mounts, owners, links and process 1. tests/container has the rest."""
    image, name, port = "odradek-test:alone", "odradek-test-alone", free_ports(1)[0]
    # This base has `strip`, which an online build fetches with the compiler.
    arguments = (f"--build-arg=BASE_IMAGE={JAVA_TAG}", "--build-arg=PIP_ARGS=--no-index")
    docker.run("docker", "build", "-q", "-f", "docker/Dockerfile", "-t", image, *arguments, ".")
    size, base = map(
        int, docker.run("docker", "image", "inspect", "--format={{.Size}}", image, JAVA_TAG).stdout.split()
    )
    count = "find /usr/lib/python3* -name '*.pyc' -exec cat {} + | wc -c"
    standard_library = int(docker.run("docker", "run", "--rm", "--entrypoint=sh", image, "-c", count).stdout)
    assert 0 < standard_library < 12_000_000
    assert size - base - standard_library < 60_000_000
    volume = f"--volume={name}:/bitnami/kafka"

    def inside(script: str) -> str:
        return docker.run("docker", "exec", name, "sh", "-c", script).stdout

    def start(*options: str) -> None:
        docker.run("docker", "run", "-d", "--name", name, "--read-only", "--tmpfs=/tmp", volume, *options)
        check = ("docker", "exec", name, "python", "/opt/odradek/docker/healthcheck.py")
        eventually(
            lambda: docker.run(*check, check=False).returncode == 0, lambda: docker.run("docker", "logs", name).stderr
        )

    def stop() -> None:
        docker.run("docker", "stop", "--time", "60", name)
        assert docker.run("docker", "wait", name).stdout.strip() == "0"
        docker.run("docker", "rm", "-v", name)

    try:
        advertised = f"--env=KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port}"
        start(f"--publish=127.0.0.1:{port}:{port}", advertised, image, "/opt/bitnami/scripts/kafka/run.sh")
        assert produce({"bootstrap.servers": f"127.0.0.1:{port}"}, "orders") is None
        stop()

        start(image)  # no variables
        assert "orders-0" in inside("ls /bitnami/kafka/data").split()
        assert "orders" in inside("nc -z localhost 9092 && kafka-topics.sh --bootstrap-server localhost:9092 --list")
        init = ("kafka-topics", "--bootstrap-server", "localhost:9092", "--create", "--topic", "prices")
        docker.run("docker", "run", "--rm", f"--network=container:{name}", image, *init)
        assert inside("odradek topics list").split() == ["orders", "prices"]
        stop()

        refused = docker.run("docker", "run", "--rm", "--user=1001", volume, image, check=False)
        assert refused.returncode == 2
        assert 'belongs to user 10001. Add `user: "10001"`' in refused.stderr
    finally:
        docker.run("docker", "rm", "-f", "-v", name, check=False)
        docker.run("docker", "volume", "rm", name, check=False)


def test_a_container_reaches_a_cluster_on_the_host(bare_docker: Engine) -> None:
    """The container installs nothing: it runs this checkout with the packages of the test's environment."""
    packages = sysconfig.get_path("purelib")
    container = ["docker", "run", "--rm", "-v", f"{ROOT}:/src:ro", "-v", f"{packages}:/packages:ro"]
    command = [*container, "-e", "PYTHONPATH=/src:/packages", BASE_TAG, "python3", "-m", "odradek"]
    with Cluster(2, containers=True) as cluster:
        cluster.create_topic("t", 2)
        for partition in range(2):
            cluster.produce("t", str(partition), partition=partition)
        servers = cluster.container_bootstrap_servers
        shown = bare_docker.run(
            *command, "consume", "t", "-b", servers, "--from-beginning", "--max", "2", timeout_s=120
        )
        assert sorted(shown.stdout.split()) == ["0", "1"]
        local = (servers.partition(":")[0], int(cluster.bootstrap_servers.rpartition(":")[2]))
        assert not is_listening(*local)
