"""The dashboard of docker/monitoring shows real series: a Prometheus that scrapes a cluster is asked each query."""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest
import yaml
from confluent_kafka import Consumer, KafkaError, Producer

from odradek.client.groups.share_offsets import set_start_offsets
from odradek.dev.ports import free_ports
from odradek.log.topic_partition import TopicPartition
from odradek.platform.children.child import ManagedProcess
from odradek.timer.polling import wait_until
from tests.support.cluster import CLOCK, ROOT, Cluster, running_cluster
from tests.support.compose import services
from tests.support.kafka4 import KAFKA4
from tests.support.prerequisites import require
from tests.support.registry import running_registry

DOCKER = ROOT / "docker"
MONITORING = DOCKER / "monitoring"
DASHBOARD = MONITORING / "grafana" / "dashboards" / "odradek.json"
PATIENCE_MS = 60_000


def queries() -> dict[str, str]:
    """Expressions by the panel that has them."""
    panels = json.loads(DASHBOARD.read_text(encoding="utf-8"))["panels"]
    return {
        f"{panel['title']}: {target['legendFormat']}": target["expr"]
        for panel in panels
        for target in panel.get("targets", ())
    }


class Load:
    """Records in and out all the time, in a group, and a request that fails."""

    def __init__(self, cluster: Cluster) -> None:
        self._over = threading.Event()
        self._cluster = cluster
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Load:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def _run(self) -> None:
        servers = {"bootstrap.servers": self._cluster.bootstrap}
        producer = Producer({**servers, "acks": "all", "message.max.bytes": "2000000"})
        consumer = Consumer({**servers, "group.id": "dashboard", "auto.offset.reset": "earliest"})
        consumer.subscribe(["shown"])
        try:
            while not self._over.is_set():
                producer.produce("shown", b"x" * 100)
                producer.produce("shown", b"x" * 1_500_000, on_delivery=_must_be_too_large)
                producer.poll(0)
                consumer.poll(0.1)
        finally:
            producer.flush(30)
            consumer.close()


def _must_be_too_large(error: KafkaError | None, _: object) -> None:
    assert error is not None


@pytest.fixture(scope="module")
def prometheus(zookeeper: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The address of one that scrapes three brokers under load."""
    program = require("prometheus")
    directory = tmp_path_factory.mktemp("monitoring")
    *http, port, registry_port = free_ports(5)
    with running_cluster(
        ["odradek"] * 3,
        directory,
        f"{zookeeper}/monitoring",
        {**KAFKA4, "share.coordinator.state.topic.num.partitions": "3"},
        {broker: {"odradek.http.port": str(each)} for broker, each in enumerate(http)},
    ) as cluster:
        with cluster.client() as client:
            set_start_offsets(client, "workers", {TopicPartition(cluster.create_topic(), 0): 0})
        config = _config(http, registry_port)
        (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
        command = [
            program,
            f"--config.file={directory}/prometheus.yml",
            f"--storage.tsdb.path={directory}/data",
            f"--web.listen-address=127.0.0.1:{port}",
        ]
        with Load(cluster), running_registry(cluster.bootstrap, directory, port=registry_port):
            server = ManagedProcess("prometheus", command, directory / "prometheus.log", directory=directory)
            try:
                yield f"http://127.0.0.1:{port}"
            finally:
                server.stop(10)


def _config(ports: list[int], registry_port: int) -> dict[str, Any]:
    """The file of the compose cluster, for brokers of this machine, and faster."""
    config: dict[str, Any] = yaml.safe_load((MONITORING / "prometheus.yml").read_text(encoding="utf-8"))
    config["global"]["scrape_interval"] = "1s"
    config["rule_files"] = [str(MONITORING / each) for each in config["rule_files"]]
    job, registry = config["scrape_configs"]
    registry["static_configs"] = [{"targets": [f"127.0.0.1:{registry_port}"]}]
    assert job["job_name"] == "odradek"
    job["static_configs"] = [{"targets": [f"127.0.0.1:{port}" for port in ports]}]
    return config


def ask(address: str, query: str) -> list[Any]:
    """What an instant query finds; nothing while the server does not answer."""
    expression = query.replace("$__rate_interval", "30s").replace("$request", "Produce|Fetch")
    try:
        with urlopen(f"{address}/api/v1/query?{urlencode({'query': expression})}", timeout=10) as answer:
            found = json.load(answer)
    except OSError:
        return []
    assert found["status"] == "success", found
    return list(found["data"]["result"])


def test_every_panel_shows_something(prometheus: str) -> None:
    empty = queries()

    def asked() -> bool:
        for name, query in list(empty.items()):
            if any(value["value"][1] != "NaN" for value in ask(prometheus, query)):
                del empty[name]
        return not empty

    assert wait_until(asked, CLOCK, PATIENCE_MS, 1_000), empty
    [brokers] = ask(prometheus, queries()["Brokers: __auto"])
    assert brokers["value"][1] == "3"


@pytest.mark.parametrize(
    ("counts", "started_s", "firing"),
    [
        ("0x200", 0, []),
        ("0x99 12x100", 0, [120]),
        ("_x100 12x100", 6000, [120]),  # before the first scrape of a broker that was away for long
    ],
)
def test_the_alert_fires_for_an_hour(tmp_path: Path, counts: str, started_s: int, firing: list[int]) -> None:
    assert yaml.safe_load((MONITORING / "prometheus.yml").read_text())["rule_files"] == ["alerts.yml"]
    alert = {"labels": 'ALERTS{alertname="OdradekRecordsSetAside",alertstate="firing",severity="critical"}', "value": 1}
    case = {
        "interval": "1m",
        "input_series": [
            {"series": "kafka_server_replicamanager_recordssetaside_total", "values": counts},
            {"series": "process_start_time_seconds", "values": f"{started_s}x200"},
        ],
        "promql_expr_test": [
            {"expr": 'ALERTS{job=""}', "eval_time": f"{minute}m", "exp_samples": [alert] if minute in firing else []}
            for minute in (90, 120, 180)
        ],
    }
    file = tmp_path / "test.yml"
    file.write_text(yaml.safe_dump({"rule_files": [str(MONITORING / "alerts.yml")], "tests": [case]}))
    command = [require("promtool", "prometheus"), "test", "rules", str(file)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_each_alert_of_the_registry_watches_a_series_and_is_quiet(prometheus: str) -> None:
    groups = yaml.safe_load((MONITORING / "alerts.yml").read_text(encoding="utf-8"))["groups"]
    [group] = (each for each in groups if each["name"] == "odradek-registry")
    for rule in group["rules"]:
        watched = rule["expr"].rsplit(" ", 2)[0]
        assert wait_until(lambda: bool(ask(prometheus, watched)), CLOCK, PATIENCE_MS, 1_000), rule  # noqa: B023
        assert ask(prometheus, rule["expr"]) == []
    with urlopen(f"{prometheus}/api/v1/rules", timeout=10) as answer:
        assert group["name"] in [each["name"] for each in json.load(answer)["data"]["groups"]]


def test_compose_takes_the_files(tmp_path: Path) -> None:
    """Names of images and ports are in docker/.env, and every file that is mounted is there."""
    environment = dict(
        line.split("=", 1) for line in (DOCKER / ".env").read_text().splitlines() if line and line[0] != "#"
    )
    found = yaml.safe_load((DOCKER / "docker-compose.monitoring.yml").read_text())["services"]
    for name in ("prometheus", "grafana"):
        assert found[name]["image"].strip("${}") in environment
        for volume in found[name]["volumes"]:
            source = volume.split(":")[0]
            assert not source.startswith(".") or (DOCKER / source).exists()
        [port] = found[name]["ports"]
        assert port.startswith("127.0.0.1:")


def test_damage_has_an_alert_when_it_is_found_and_one_when_it_stays(tmp_path: Path) -> None:
    found = {"labels": 'ALERTS{alertname="OdradekDamageFound",alertstate="firing",severity="warning"}', "value": 1}
    stays = {
        "labels": 'ALERTS{alertname="OdradekDamageUnrepaired",alertstate="firing",severity="critical"}',
        "value": 1,
    }
    case = {
        "interval": "1m",
        "input_series": [
            {"series": "kafka_log_logscrubber_damagedrangesfound_total", "values": "0x99 1x100"},
            {"series": "kafka_log_logscrubber_damagedranges", "values": "0x99 1x30 0x69"},
            {"series": "process_start_time_seconds", "values": "0x200"},
        ],
        "promql_expr_test": [
            {"expr": 'ALERTS{alertstate="firing",job=""}', "eval_time": f"{minute}m", "exp_samples": alerts}
            for minute, alerts in ((90, []), (105, [found]), (120, [found, stays]), (180, []))
        ],
    }
    file = tmp_path / "test.yml"
    file.write_text(yaml.safe_dump({"rule_files": [str(MONITORING / "alerts.yml")], "tests": [case]}))
    command = [require("promtool", "prometheus"), "test", "rules", str(file)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_secure_clusters_metrics_need_its_password(tmp_path: Path) -> None:
    arguments = ["files", f"--root={tmp_path}", "--host-bootstrap=127.0.0.1:9092", "--host-directory=/there"]
    passwords = set()
    for _ in range(2):
        subprocess.run([sys.executable, "-m", "odradek.dev.compose", *arguments], check=True, timeout=60)
        passwords |= {file.read_text() for file in tmp_path.glob("security/**/metrics.password")}
    (password,) = passwords
    assert len(password) > 20
    assert (tmp_path / "security/host/metrics.password").stat().st_mode & 0o077 == 0

    assert services("docker-compose.monitoring.yml").keys() == {"prometheus", "grafana"}  # it opens no broker's port
    secure = services("docker-compose.secure-monitoring.yml")
    for number in range(3):
        assert (
            secure[f"broker-{number}"]["environment"]["KAFKA_ODRADEK_HTTP_PASSWORD_FILE"]
            == "/security/metrics.password"
        )
    assert "--web.listen-address=127.0.0.1:9090" in secure["secure-prometheus"]["command"]
    assert not [name for name in secure["secure-grafana"]["environment"] if "ANONYMOUS" in name]

    config = (MONITORING / "prometheus-secure.yml").read_text().replace("/monitoring/", f"{tmp_path}/security/")
    (tmp_path / "prometheus.yml").write_text(config.replace("alerts.yml", str(MONITORING / "alerts.yml")))
    command = [require("promtool", "prometheus"), "check", "config", tmp_path / "prometheus.yml"]
    subprocess.run(command, check=True, timeout=60)
