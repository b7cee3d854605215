"""What other users of the machine get from the servers' files, a secured `odradek dev` and its output."""

import contextlib
import json
import signal
import stat
import subprocess
import sys
from base64 import b64encode
from http.client import HTTPConnection

import pytest
from kazoo.exceptions import KazooException

from odradek.dev.ports import free_ports
from odradek.log.files.properties_text import parse_properties
from odradek.platform.files import umask
from tests.support.cluster import ROOT
from tests.support.dev_command import Command
from tests.support.polling import eventually
from tests.support.terminals import Output, running_command, terminal
from tests.support.zookeeper import zookeeper_client

DEV = ("dev", "--brokers=1", "--port=0", "--no-registry")


@pytest.fixture(autouse=True)
def own_state(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))


@contextlib.contextmanager
def running(directory, *arguments):
    command = Command(directory, *arguments)
    try:
        yield command
    finally:
        command.end(signal.SIGTERM)


def odradek(*arguments, said=""):
    command = [sys.executable, "-m", "odradek", *map(str, arguments)]
    return subprocess.run(command, input=said, cwd=ROOT, capture_output=True, text=True, timeout=90, check=False)


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def open_to_others(directory):
    return [each for each in directory.rglob("*") if mode(each) & stat.S_IRWXO]


@pytest.mark.parametrize(("mask", "of_segments"), [(0o022, 0o640), (0o077, 0o600)])
def test_new_files_give_others_no_access(tmp_path, mask, of_segments):
    data = tmp_path / "data"
    data.mkdir()
    data.chmod(0o755)
    with umask(mask), running(tmp_path, *DEV, f"--data-dir={data}", "--tiered-storage") as dev:
        dev.wait_ready()
        tiered = ("--config=remote.storage.enable=true", "--config=segment.ms=1")
        assert odradek("topics", "create", "orders", *tiered).returncode == 0
        for _ in range(2):
            assert odradek("produce", "orders", said="one\n").returncode == 0
        eventually(lambda: list(data.glob("remote-store/**/*.log")), "an upload")
    assert list(data.glob("zookeeper/*"))
    assert open_to_others(data) == []
    assert {mode(each) for each in data.glob("broker-0/data/orders-0/*.log")} == {of_segments}
    assert mode(data) == 0o755


def test_a_broker_with_a_password_file_asks_other_addresses_for_it(tmp_path):
    """The connection comes from this machine's address in the network, to a server on loopback."""
    own = next((each for each in subprocess.getoutput("hostname -I").split() if "." in each), None)
    if own is None:
        pytest.skip("this machine has only loopback addresses")
    (tmp_path / "password").write_text("secret\n")
    (port,) = free_ports(1)
    settings = f"odradek.http.port={port}", f"odradek.http.password.file={tmp_path / 'password'}"

    def get(path, source, **headers):
        with contextlib.closing(HTTPConnection("127.0.0.1", port, 30, (source, 0))) as connection:
            connection.request("GET", path, headers=headers)
            response = connection.getresponse()
            return response.status, response.read().decode()

    with running(tmp_path, *DEV, "--topic=orders", *(f"--override={each}" for each in settings)) as dev:
        dev.wait_ready()
        assert 'topic="orders"' in get("/metrics", "127.0.0.1")[1]
        assert 'topic="orders"' in get("/metrics", own, authorization=f"Basic {b64encode(b'any:secret').decode()}")[1]
        assert get("/metrics", own)[0] == 401
        assert json.loads(get("/health/ready", own)[1]) == {"status": "ready"}


@pytest.mark.parametrize(
    ("command", "name", "expected"),
    [("launcher", "job.py", 0o644), ("package", "a.zip", 0o644), ("python", "py", 0o755)],
)
def test_the_programs_for_spark_stay_readable(tmp_path, command, name, expected):
    with umask(0o022):
        assert odradek("spark", command, tmp_path / name).returncode == 0
    assert mode(tmp_path / name) == expected


@pytest.mark.parametrize("option", ["--command-config", "--store-config", "--profile", "--mistyped"])
def test_node_exporter_can_read_that_the_options_of_a_backup_have_failed(tmp_path, monkeypatch, option):
    monkeypatch.setenv("ODRADEK_PROFILES", str(tmp_path / "profiles.toml"))
    (tmp_path / "profiles.toml").write_text('[absent]\nbootstrap-server = "127.0.0.1:1"\ncommand-config = "absent"\n')
    file, address = tmp_path / "records.prom", [] if option == "--profile" else ["-b", f"127.0.0.1:{free_ports(1)[0]}"]
    with umask(0o027):
        assert odradek("backup", "create", tmp_path, option, "absent", *address, "--metrics-file", file).returncode
    assert (mode(file), 'odradek_backup_failed{backup="records"} 1.0' in file.read_text()) == (0o644, True)


@pytest.mark.parametrize("server", ["embedded", "java"])
def test_a_secured_clusters_zookeeper_serves_only_its_owner(tmp_path, server):
    data = tmp_path / "data"
    options = ["--secure", f"--data-dir={data}", "--log-level=DEBUG", *["--java"] * (server == "java")]
    with running(tmp_path, *DEV, *options) as dev:
        connect = dev.wait_ready()[2]
        for attempt in (
            lambda client: client.get("/config/users/alice"),
            lambda client: client.get_children("/brokers/topics"),
            lambda client: client.create("/mine"),
            lambda client: client.add_auth("digest", "odradek:a guess") and client.get("/config/users/alice"),
        ):
            # kazoo has no exception for the code with which Apache ZooKeeper demands SASL, and drops the connection.
            with pytest.raises(KazooException), zookeeper_client(connect) as client:
                attempt(client)
        if server == "embedded":
            config = data / "broker-0" / "server.properties"
            assert odradek("cluster", "health", "--zookeeper-config", config).returncode == 0
            password = parse_properties(config.read_text())["odradek.zookeeper.password"]
            with zookeeper_client(connect) as client:
                client.add_auth("digest", f"odradek:{password}")
                assert b"stored_key" in client.get("/config/users/alice")[0]
            assert password not in (data / "broker-0" / "broker.log").read_text()
    assert open_to_others(data) == []


def test_secured_data_is_opened_without_logins_only_on_purpose(tmp_path):
    dev = (*DEV, f"--data-dir={tmp_path / 'data'}")
    with running(tmp_path, *dev, "--security=SASL_PLAINTEXT", "--topic=orders") as secured:
        secured.wait_ready()
    for options in ((), ("--detach",), ("--security=SSL",)):
        refused = odradek(*dev, *options)
        assert refused.returncode == 2
        assert "--secure" in refused.stderr
        assert "--security PLAINTEXT" in refused.stderr
    for options in (("--security=PLAINTEXT",), ("--secure",)):
        with running(tmp_path, *dev, *options) as opened:
            opened.wait_ready()
            assert "orders" in odradek("topics", "list").stdout


@pytest.mark.parametrize("options", [(), ("--detach",)])
def test_a_terminal_gets_the_password(tmp_path, options):
    arguments = (*DEV, "--secure", f"--data-dir={tmp_path / 'data'}", *options)
    with terminal() as (screen, device), running_command(*arguments, stdout=device):
        try:
            output = Output(screen)
            eventually(lambda: "kafka.sasl.jaas.config" in "".join(output.lines()), "the settings", timeout_s=90)
        finally:
            odradek("dev", "stop")
        assert json.loads((tmp_path / "data/security/alice.json").read_text())["sasl.password"] in str(output.lines())


def test_the_redirected_output_of_a_detached_cluster_has_no_password(tmp_path):
    try:
        started = odradek(*DEV, "--secure", "--detach", f"--data-dir={tmp_path / 'data'}")
        texts = started.stdout + started.stderr + odradek("dev", "logs", "-n", "9999").stdout
    finally:
        odradek("dev", "stop")
    assert "alice.json" in started.stdout
    passwords = parse_properties((tmp_path / "data/security/passwords.properties").read_text())
    assert [user for user, password in passwords.items() if password in texts] == []
