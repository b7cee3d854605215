"""A Kafka Connect worker in distributed mode, with exactly-once sources."""

import requests

from odradek.dev.ports import free_ports
from tests.applications.packages import java
from tests.support.cluster import HOST
from tests.support.coordinators import TRANSACTION

GROUP = "workers"


class Worker:
    def __init__(self, job, packages, settings=None):
        """`packages` names the file in `maven/` with the worker's jars."""
        self._job = job
        self._url = f"http://{HOST}:{free_ports(1)[0]}"
        defaults = {
            "bootstrap.servers": job.cluster.bootstrap,
            "listeners": self._url,
            "group.id": GROUP,
            "config.storage.topic": "connect-configs",
            "offset.storage.topic": "connect-offsets",
            "status.storage.topic": "connect-status",
            "exactly.once.source.support": "enabled",
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            "consumer.isolation.level": "read_committed",
            "offset.flush.interval.ms": "1000",
            "plugin.discovery": "service_load",
            # A worker that loses its session would otherwise wait five minutes for its own tasks.
            "scheduled.rebalance.max.delay.ms": "0",
        }
        properties = job.directory / "worker.properties"
        properties.write_text("".join(f"{key}={value}\n" for key, value in (defaults | (settings or {})).items()))
        main_class = "org.apache.kafka.connect.cli.ConnectDistributed"
        job.start("worker", java(packages, job.directory, main_class, properties))
        job.wait(lambda: self._call("GET", "health").ok, "the worker is ready", ignoring=(requests.ConnectionError,))

    def _call(self, method, path, body=None):
        with requests.Session() as session:
            session.trust_env = False
            return session.request(method, f"{self._url}/{path}", json=body, timeout=120)

    def create(self, name, config):
        """Create a connector, and wait until its only task runs."""
        response = self._call("PUT", f"connectors/{name}/config", config)
        assert response.status_code == 201, response.text
        self._job.wait(lambda: self.task_states(name) == ["RUNNING"], f"the task of {name} runs")

    def task_states(self, name):
        tasks = self._call("GET", f"connectors/{name}/status").json().get("tasks", [])
        return [task["state"] for task in tasks]

    def transaction_coordinator(self, name):
        """A victim: the coordinator of the transactions of a source connector's task."""
        return self._job.coordinator(f"{GROUP}-{name}-0", TRANSACTION)
