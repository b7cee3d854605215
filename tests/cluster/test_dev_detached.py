"""`odradek dev --detach`, `status`, `logs` and `stop`; topics at the start; console ports; mistyped keys."""

from __future__ import annotations

import contextlib
import json
import os
import pty
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.request import urlopen

import pytest

from odradek import Cluster
from odradek.dev.cluster.console_sockets import bind_consoles
from odradek.dev.discovery.running import notes_directory, running_clusters
from odradek.dev.ports import free_ports
from tests.support.cluster import HOST, ROOT
from tests.support.commands import Done, run
from tests.support.dev_command import Command, processes_below
from tests.support.polling import eventually

ODRADEK = [sys.executable, "-m", "odradek"]
SMALL = ["--brokers", "1", "--port", "0"]


@pytest.fixture(autouse=True)
def alone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """No other cluster is seen, and none of the test's survives it."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    yield
    assert run("dev", "stop", "--all").code == 0


def detach(*arguments: str) -> Done:
    return run("dev", "--detach", *arguments)


def left(directory: Path) -> dict[int, str]:
    return {pid: command for pid, command in processes_below(directory).items() if pid != os.getpid()}


def test_start_status_logs_and_stop(tmp_path: Path) -> None:
    # As a script does it: capturing the output must not wait for the cluster to end.
    arguments = ["dev", "-d", *SMALL, "--topic", "orders:3:1", "--topic", "plain", "--override", "num.partition=2"]
    started = subprocess.run([*ODRADEK, *arguments], cwd=ROOT, capture_output=True, text=True, timeout=90, check=True)
    assert started.stderr == (
        "odradek: warning: --override num.partition is not a known broker config and has no effect; "
        "did you mean num.partitions?\n"
    )
    (status,) = run("dev", "status", "--json").json
    assert started.stdout.startswith(f"ready: bootstrap.servers={status['bootstrap_servers']} ")
    assert (status["brokers"], status["brokers_up"], status["detached"]) == (1, 1, True)
    with urlopen(status["console"], timeout=30) as page:
        assert b"<title>Odradek</title>" in page.read()
    topics = run("topics", "describe", "orders", "plain", "--json").json
    assert [len(each["partitions"]) for each in topics] == [3, 1]
    eventually(lambda: "broker 0 is running" in run("dev", "logs", "-n", "999").out)
    assert {line.partition(" | ")[0] for line in run("dev", "logs").out.splitlines()} == {"zookeeper", "broker-0"}
    assert run("dev", "logs", "--broker", "0", "-n", "2").out.count("\n") == 2
    assert run("dev", "logs", "--broker", "1").code == 2

    follower = Command(tmp_path, "dev", "logs", "--follow")
    try:
        eventually(lambda: follower.lines)
        assert run("topics", "create", "followed").code == 0
        eventually(lambda: "followed" in follower.output.read_text())
        assert run("dev", "stop") == (0, f"Stopped the cluster at {status['bootstrap_servers']}.\n", "")
        assert follower.process.wait(60) == 0
    finally:
        follower.end(signal.SIGTERM)
    assert left(tmp_path).keys() <= {status["pid"]}, "only its own exit may remain"
    assert not Path(status["directory"]).exists()
    assert not list(notes_directory().iterdir())
    assert run("dev", "status") == (1, "", "odradek: no dev cluster is running\n")
    assert run("dev", "stop").code == 0


def test_stop_ends_only_the_chosen_cluster(tmp_path: Path) -> None:
    foreground = Command(tmp_path, "dev", *SMALL)
    ours, theirs = pty.openpty()
    try:
        subprocess.run([*ODRADEK, "dev", "--detach", *SMALL], stdout=theirs, cwd=ROOT, timeout=90, check=True)
        shown = b""
        while b"dev stop" not in shown:
            shown += os.read(ours, 4096)
        assert b"console: http://" in shown
        port = foreground.wait_ready()[1].rpartition(":")[2]
        directory = next(each.directory for each in running_clusters() if each.ports == [int(port)])
        for second in (["--port", port], ["--data-dir", f"{directory}/.", "--port", "0"]):
            assert run("dev", "--brokers", "1", *second)[::2] == (
                1,
                f"odradek: a dev cluster is already running at {HOST}:{port}; use it, stop it with "
                f"`odradek dev stop --port {port}`, or choose another {second[0]}\n",
            )
        refused = run("dev", "stop")
        assert (refused.code, port in refused.err) == (2, True)
        assert run("dev", "stop", "--port", port).code == 0
        assert foreground.process.wait(60) == 0
    finally:
        foreground.end(signal.SIGTERM)
        os.close(ours)
        os.close(theirs)
    (other,) = run("dev", "status", "--json").json
    assert (other["detached"], other["brokers_up"]) == (True, 1)

    # A cluster that fails in the background leaves the reason.
    (broker,) = [pid for pid, command in left(Path(other["directory"])).items() if "broker-0" in command]
    os.kill(broker, signal.SIGKILL)
    eventually(lambda: not running_clusters())
    log = Path(run("dev", "status").err.rpartition("failed, see ")[2].strip())
    eventually(lambda: "all brokers have exited" in log.read_text())


def test_the_commands_of_the_page() -> None:
    page = (ROOT / "docs" / "start" / "command-line.md").read_text()
    section = page.partition("## Run in the background")[2].partition("\n## ")[0]
    start, *others = (line.partition("#")[0].split()[1:] for line in section.splitlines() if line.startswith("    "))
    for words in ([*start, "--port", "0"], *others):
        done = run(*words)
        assert (done.code, bool(done.out)) == (0, True), done
    assert running_clusters() == []


def test_a_reused_process_id_is_left_alone() -> None:
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as other:
        notes_directory().mkdir(parents=True)
        note = {"pid": other.pid, "bootstrap": f"{HOST}:1", "zookeeper": ""}
        (notes_directory() / f"{other.pid}.json").write_text(json.dumps(note))
        assert run("dev", "stop") == (0, "", "no dev cluster is running.\n")
        other.communicate(b"\n", 60)
    assert other.returncode == 0


def test_a_failed_start_says_why(tmp_path: Path) -> None:
    with socket.create_server((HOST, 0)) as taken:
        done = detach(*SMALL, "--override", f"odradek.http.port={taken.getsockname()[1]}")
    assert (done.code, done.out, "odradek.http.port: cannot listen" in done.err) == (1, "", True), done.err
    assert left(tmp_path) == {}
    assert not list(notes_directory().iterdir())
    assert detach(*SMALL, "--topic", "t:1:2") == (2, "", "odradek: --topic t:1:2 needs --brokers 2 or more\n")


@pytest.mark.parametrize("topic", ["t:0", "t:x", "t:1:1:1", ":1", "not legal"])
def test_a_bad_topic_is_refused_before_the_start(topic: str) -> None:
    done = run("dev", *SMALL, "--topic", topic)
    assert (done.code, done.err.startswith(f"odradek: --topic '{topic}'")) == (2, True)


def test_too_few_brokers_for_the_data_are_refused(tmp_path: Path) -> None:
    data = tmp_path / "data"
    kept = ["--port", "0", "--data-dir", str(data)]
    assert detach(*kept, "--brokers", "2", "--topic", "kept:2:1").code == 0
    assert run("produce", "kept", "-p", "1", stdin=b"one\n").code == 0
    assert run("dev", "stop").code == 0

    def files() -> dict[Path, tuple[int, int]]:
        return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in data.rglob("*")}

    before = files()
    done = detach(*kept, "--brokers", "1")
    assert (done.code, done.out, "start with --brokers 2" in done.err) == (2, "", True)
    assert files() == before
    done = detach(*kept, "--brokers", "2", "--topic", "kept:5")
    assert (done.code, done.err) == (0, "odradek: warning: topic kept already exists as kept:2:1 and is not changed\n")
    assert run("consume", "kept", "--from-beginning", "--max", "1", "--timeout-ms", "60000").out == "one\n"


def test_clusters_that_start_together_get_different_console_ports() -> None:
    """Neither has started a broker yet."""
    first = free_ports(2, consecutive=True)[0]
    with contextlib.ExitStack() as stack:
        one, two = (
            [stack.enter_context(each).getsockname()[1] for each in bind_consoles([1, 2], {}, first)] for _ in range(2)
        )
    assert one == [first, first + 1]
    assert len({*one, *two}) == 4


def test_the_server_warns_of_a_mistyped_override_whatever_the_log_level(tmp_path: Path, chroot: str) -> None:
    file = tmp_path / "server.properties"
    file.write_text(f"zookeeper.connect={chroot}\nlisteners=PLAINTEXT://{HOST}:0\nlog.dirs={tmp_path / 'data'}\n")
    server = Command(
        tmp_path, "server", "--config", str(file), "--log-level", "ERROR", "--override", "log.retention.hour=1"
    )
    try:
        eventually(lambda: "did you mean log.retention.hours?" in server.errors.read_text())
    finally:
        server.end(signal.SIGTERM)


def test_faults_are_added_listed_and_cleared() -> None:
    assert detach(*SMALL, "--topic", "orders", "--no-registry").code == 0
    fault = ["dev", "faults", "add", "produce", "--topic", "orders", "--error", "invalid_record"]
    assert run(*fault, "--group", "g").code == 2
    assert run(*fault, "--always").out == "Added fault 1: Produce, error='INVALID_RECORD', times=None, topic='orders'\n"
    assert run("produce", "orders", stdin=b"a\n").code == 1
    assert [(each["id"], each["hits"]) for each in run("dev", "faults", "list", "--json").json] == [(1, 1)]
    assert run("dev", "faults", "clear", "2").code == 1
    assert run("dev", "faults", "clear").out == "Removed 1 fault.\n"
    audited = re.findall(r"principal=Local:owner .* action=(\w+) resource=fault name=.Produce", run("dev", "logs").out)
    assert audited == ["add", "remove"]
    assert run("produce", "orders", stdin=b"a\n").code == 0


@pytest.mark.system
def test_the_events_are_commands() -> None:
    assert detach("--brokers", "2", "--port", "0", "--topic", "orders:1:2").code == 0
    page = (ROOT / "docs" / "start" / "faults.md").read_text().partition("## In any language")[2]
    for line in page.splitlines():
        if line.startswith("    odradek "):
            assert run(*line.split()[1:]).code == 0, line
    assert run("dev", "move-leader", "orders", "--to", "0").out == "Broker 0 leads orders-0.\n"
    for words, reason in (("rebalance g", "has no members"), ("fence t", "id t"), ("compact orders", "not compacted")):
        done = run("dev", *words.split())
        assert (done.code, reason in done.err) == (1, True), done
    for words in ("apply-retention orders", "registry stop", "registry start", "broker pause 1", "broker resume 1"):
        assert run("dev", *words.split()).code == 0, words
    for words, up in (("stop 1", 1), ("kill 0", 0), ("start 0", 1)):  # the cluster outlives its last broker
        assert run("dev", "broker", *words.split()).code == 0
        assert run("dev", "status", "--json").json[0]["brokers_up"] == up


def test_only_a_plain_cluster_passes_over_disconnected_consumers(tmp_path):
    def graces(directory):
        (properties,) = directory.rglob("server.properties")
        return [line.partition("=")[2] for line in properties.read_text().splitlines() if line.startswith(key)]

    key = "odradek.group.disconnect.grace.ms"
    for grace, options in ("5000", []), ("0", ["--override", f"{key}=0"]):
        assert detach(*SMALL, "--no-registry", "--data-dir", str(tmp_path / grace), *options).code == 0
        assert graces(tmp_path / grace) == [grace]
    with Cluster(1) as controlled:
        assert graces(controlled.directory) == []


def test_uncompiled_loops_are_reported_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ODRADEK_NO_EXTENSIONS", "1")
    started = detach("--brokers", "2", "--port", "0")
    assert started.out.startswith("ready: ")
    assert started.err == (
        "odradek: Odradek's loops over records run uncompiled, which is slower, because ODRADEK_NO_EXTENSIONS is set\n"
    )
