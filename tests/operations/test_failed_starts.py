"""The shipped unit ends if a restart cannot help, and only then. Without its variable, the codes are as released."""

import socket
from contextlib import ExitStack

import pytest

from odradek.log.directory.log_dir import LogDir
from odradek.log.directory.processes import process_directory
from tests.operations.hosts import UNIT
from tests.support.cluster import HOST
from tests.support.machines import Machine
from tests.support.polling import eventually

ENDS, RESTARTS = int(UNIT["RestartPreventExitStatus"]), 1


class Attempt(Machine):
    """Its methods make the mistakes. Those in a log directory are made for each process."""

    def __init__(self, directory, zookeeper, processes, stack):
        super().__init__(0, directory, zookeeper)
        self.processes, self.stack, self.data = processes, stack, self.log_dirs[0]
        self.folders = [process_directory(str(self.data), number) for number in range(processes)]
        for each in self.folders:
            each.mkdir(parents=True)
        self.set(log_dirs=self.data)

    def set(self, **settings):
        self.settings |= {key.replace("_", "."): value for key, value in settings.items()}

    def meta(self, text):
        (self.data / "meta.properties").write_text(text)

    def take_port(self, index):
        self.stack.enter_context(socket.create_server((HOST, self.ports[index])))

    def silent_address(self):
        held = self.stack.enter_context(socket.socket())
        held.bind((HOST, 0))
        return f"{HOST}:{held.getsockname()[1]}"

    def lock(self, first=0):
        for each in self.folders[first:]:
            (held := LogDir(str(each))).lock()
            self.stack.callback(held.unlock, remove=False)

    def list_twice(self):
        self.log_dirs[1].symlink_to(self.data)
        self.set(log_dirs=f"{self.data},{self.log_dirs[1]}")

    def add_photos(self):
        for each in self.folders:
            (each / "photos").mkdir()

    def unmounted(self, name="disk"):
        (link := self.directory / name).symlink_to(self.directory / "mount" / "data")
        return link

    def unmount_partitions(self):
        for each in self.folders:
            self.unmounted(each / "orders-0")

    def lose_jwks(self):
        self.set(
            listeners=f"PLAINTEXT://{self.address},SASL_PLAINTEXT://{HOST}:{self.ports[2]}",
            sasl_enabled_mechanisms="OAUTHBEARER",
            sasl_oauthbearer_jwks_endpoint_url=f"http://{self.silent_address()}/keys",
            sasl_oauthbearer_expected_issuer="https://issuer",
        )
        prefix = "listener.name.sasl_plaintext.oauthbearer.sasl"
        package = "org.apache.kafka.common.security.oauthbearer"
        self.settings[f"{prefix}.jaas.config"] = f"{package}.OAuthBearerLoginModule required;"
        self.settings[f"{prefix}.server.callback.handler.class"] = f"{package}.OAuthBearerValidatorCallbackHandler"

    def exit_code(self, variable=UNIT["Environment"]):
        self.prefix = ["env", variable]
        self.launch(self.processes)
        self.stack.callback(self.kill)
        eventually(lambda: not self.process.is_running, lambda: self.log)
        assert "Traceback" not in self.log
        return self.process.poll()


# Each mistake is listed under a part of its message.
LASTING = {
    "Invalid value many": lambda at: at.set(num_io_threads="many"),
    "belong to broker 7": lambda at: at.meta("version=0\nbroker.id=7\n"),
    "belongs to cluster": lambda at: at.meta("version=0\ncluster.id=AAAAAAAAAAAAAAAAAAAAAA\n"),
    "KRaft": lambda at: at.meta("version=1\nnode.id=0\n"),
    "change the port": lambda at: at.set(odradek_http_port=at.ports[0]),
    "photos": Attempt.add_photos,
    "are the same directory": Attempt.list_twice,
    "is a file": lambda at: at.set(log_dirs=at.directory / "server.properties"),
}
PASSING = {
    "no ZooKeeper": lambda at: at.set(zookeeper_connect=at.silent_address(), zookeeper_connection_timeout_ms=300),
    "cannot bind listener": lambda at: at.take_port(0),
    "already in use": lambda at: at.take_port(1),
    "cannot lock": Attempt.lock,
    "none of the log directories": lambda at: at.set(log_dirs=at.unmounted()),
    "links to": Attempt.unmount_partitions,
    "cannot create log files": lambda at: at.set(odradek_log_dir=at.unmounted()),
    "keys cannot be read": Attempt.lose_jwks,
}


@pytest.fixture
def attempt(chroot, tmp_path, processes):
    with ExitStack() as stack:
        yield Attempt(tmp_path, chroot, processes, stack)


@pytest.mark.parametrize("processes", [1, 2])
@pytest.mark.parametrize("message", LASTING | PASSING)
def test_the_unit_ends_only_if_a_restart_cannot_help(attempt, message):
    (LASTING | PASSING)[message](attempt)
    assert attempt.exit_code() == (ENDS if message in LASTING else RESTARTS), attempt.log
    assert message in attempt.log


@pytest.mark.parametrize("processes", [2])
def test_the_unit_restarts_if_one_process_may_start_later(attempt):
    (attempt.data / "photos").mkdir()
    attempt.lock(first=1)
    assert attempt.exit_code() == RESTARTS


@pytest.mark.parametrize(("processes", "message", "code"), [(1, "KRaft", 1), (2, "KRaft", 1), (1, "already in use", 2)])
def test_the_codes_without_the_variable(attempt, message, code):
    (LASTING | PASSING)[message](attempt)
    assert attempt.exit_code("ODRADEK_EXIT_CODES=") == code
    assert message in attempt.log


@pytest.mark.parametrize("processes", [1, 2])
def test_an_unknown_value_is_refused(attempt):
    assert attempt.exit_code("ODRADEK_EXIT_CODES=systemd") == 2
    assert "must be service or empty" in attempt.log
