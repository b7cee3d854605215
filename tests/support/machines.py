"""`odradek server --processes` as a real process, which stands for one machine."""

import http.client
import re
from contextlib import closing

from odradek.dev.cluster.brokers import small_cluster_settings
from odradek.dev.ports import free_ports, is_listening
from odradek.platform.children.child import ManagedProcess
from odradek.platform.children.program import ODRADEK
from tests.support.cluster import HOST, KAFKAS_ACKS, NO_SYNCS, SETTINGS, STOP_TIMEOUT_S
from tests.support.polling import eventually

STEP = 3
"""Each process has a listener, an HTTP port and a spare port."""


class Machine:
    def __init__(self, broker_id, directory, zookeeper, machines=1):
        self.ports = free_ports(4 * STEP, consecutive=True)
        self.address = f"{HOST}:{self.ports[0]}"
        self.directory = directory
        self.log_dirs = [directory / "a", directory / "b"]
        self.process = None
        self.prefix = []
        self.settings = {
            **small_cluster_settings(machines),
            **SETTINGS,
            **NO_SYNCS,
            **KAFKAS_ACKS,
            "broker.id": broker_id,
            "listeners": f"PLAINTEXT://{self.address}",
            "log.dirs": ",".join(map(str, self.log_dirs)),
            "zookeeper.connect": zookeeper,
            "zookeeper.session.timeout.ms": 6000,
            "offsets.topic.num.partitions": 4,
            "odradek.http.port": self.ports[1],
            "odradek.processes.port.step": STEP,
        }

    def launch(self, processes=None):
        """Each start begins a new log."""
        self.directory.mkdir(exist_ok=True)
        config, log = self.directory / "server.properties", self.directory / "log"
        config.write_text("".join(f"{key}={value}\n" for key, value in self.settings.items()))
        log.unlink(missing_ok=True)
        option = [] if processes is None else ["--processes", str(processes)]
        self.process = ManagedProcess(
            "machine", [*self.prefix, *ODRADEK, "server", "--config", str(config), *option], log, tied=True
        )

    def start(self, processes=None):
        self.launch(processes)
        self.wait_ready()

    def wait_ready(self):
        def is_ready():
            assert self.process.is_running, self.log
            return self.probe("ready") == 200

        eventually(is_ready, lambda: self.log, ignoring=(OSError,))

    def probe(self, name):
        with closing(http.client.HTTPConnection(HOST, self.ports[1], timeout=60)) as connection:
            connection.request("GET", f"/health/{name}")
            return connection.getresponse().status

    def stop(self):
        assert self.process.stop(STOP_TIMEOUT_S) == 0, self.log

    def kill(self):
        """Only the supervisor gets the signal, since each broker has a session of its own."""
        if self.process is not None and self.process.is_running:
            self.process.kill()
            eventually(lambda: not any(is_listening(HOST, port) for port in self.ports), "the end of the brokers")

    @property
    def log(self):
        return self.process.log_file.read_text()

    @property
    def pids(self):
        """The last pid of each broker, in the order of the processes."""
        return {int(broker): int(pid) for broker, pid in re.findall(r"\(broker (\d+)\) has pid (\d+)", self.log)}
