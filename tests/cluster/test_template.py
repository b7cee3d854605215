"""The servers of a `Cluster` are forks of one template, and behave like programs."""

from __future__ import annotations

import multiprocessing
import os
import resource
import signal
import site
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from odradek import Cluster, ClusterError
from odradek.dev.children.server import LoggedServer
from odradek.dev.children.template import owner
from odradek.dev.children.template.owner import READ_AT_START, SWITCH, TEMPLATE
from odradek.dev.ports import free_ports, is_listening
from odradek.platform.children.parent import METHOD
from odradek.platform.children.program import ODRADEK
from tests.support.platforms import linux_only
from tests.support.polling import eventually
from tests.support.process_table import (
    descendants,
    descriptors_of,
    is_alive,
    is_forked,
    parent_of,
    server_of,
)

pytestmark = linux_only("other systems start programs")


@pytest.fixture(autouse=True)
def forks_are_allowed(monkeypatch):
    monkeypatch.delenv(SWITCH, raising=False)
    monkeypatch.delenv(METHOD, raising=False)
    TEMPLATE.prepare()
    TEMPLATE.prepare()  # an earlier test may have left other conditions


@pytest.fixture
def own_template():
    """For a test that damages it, or starts it under other conditions."""
    TEMPLATE.close()
    TEMPLATE.__init__()
    yield
    TEMPLATE.close()
    TEMPLATE.__init__()


def processes(cluster):
    """The supervisor, ZooKeeper and the brokers."""
    logs = [cluster.directory / "zookeeper.log", *map(cluster.log_file, cluster.running())]
    return [cluster._process.address.pid, *map(server_of, logs)]


def zookeeper(directory, *options):
    port = free_ports(1)[0]
    server = LoggedServer(
        "zookeeper", [*ODRADEK, "zookeeper", f"--port={port}", *(options or ["--in-memory"])], directory / "log"
    )
    assert is_forked(server.pid)
    eventually(lambda: not server.is_running or is_listening("127.0.0.1", port))
    return server


def test_each_server_is_a_process_of_its_own():
    with Cluster(brokers=2) as first, Cluster() as second:
        template = TEMPLATE._process.pid
        servers = processes(first) + processes(second)
        assert [parent_of(parent_of(each)) for each in servers] == [template] * 7
        assert [os.getsid(each) for each in servers] == servers
        assert "broker-1" in descriptors_of(servers[3])[2]
        assert os.listdir(f"/proc/{template}/task") == [str(template)]
        assert sorted(each.partition(":")[0] for each in descriptors_of(template).values()) == [
            *["/dev/null"] * 3,
            "socket",
        ]
        # Only supervisors share a descriptor, with which they reach the template.
        brokers_and_zookeepers = [*servers[1:4], *servers[5:]]
        held = [
            set(descriptors_of(each).values()) - {"/dev/null", "anon_inode:[eventpoll]", "anon_inode:[eventfd]"}
            for each in (template, servers[0], *brokers_and_zookeepers, *map(parent_of, servers))
        ]
        held = [{each for each in found if not each.endswith(("lock", ".json"))} for found in held]
        assert sum(map(len, held)) == len(set().union(*held))
        ids = {(each.directory / "broker-0/data/meta.properties").read_text() for each in (first, second)}
        assert len({line for text in ids for line in text.splitlines() if line.startswith("cluster.id")}) == 2
    eventually(lambda: not {*servers} & {*descendants(template)})


@pytest.mark.parametrize(("number", "status"), [(signal.SIGTERM, 0), (signal.SIGHUP, -1), (signal.SIGKILL, -9)])
@pytest.mark.parametrize("template_dies", [False, True])
def test_the_exit_status(own_template, tmp_path, number, status, template_dies):
    TEMPLATE.prepare()
    server = zookeeper(tmp_path)
    if template_dies:
        os.kill(TEMPLATE._process.pid, signal.SIGKILL)
    server.signal(signal.SIGSTOP)
    server.signal(number)
    assert number == signal.SIGKILL or server.poll() is None
    server.signal(signal.SIGCONT)
    eventually(lambda: not server.is_running)
    assert server.poll() == status
    assert not Path(f"/proc/{server.pid}").exists()


def test_a_server_that_fails_has_its_status_and_its_log(tmp_path):
    server = zookeeper(tmp_path, "--unknown")
    assert (server.poll(), "No such option" in server.log_tail()) == (2, True)


def test_only_a_kill_ends_a_keeper_and_its_server(tmp_path):
    server = zookeeper(tmp_path)
    keeper = parent_of(server.pid)
    os.kill(keeper, signal.SIGTERM)
    assert server.stop() == 0
    server = zookeeper(tmp_path)
    os.kill(parent_of(server.pid), signal.SIGKILL)
    eventually(lambda: not server.is_running and not is_alive(server.pid))
    assert server.poll() == -signal.SIGKILL


AUTHORIZER = """
import os, random, sys
class Own:
    def authorize(self, *arguments):
        return True
    authorize_any = authorize
print("edition {}", os.environ.get("SHOP"), os.getcwd(), "draw", random.random(), file=sys.stderr)
"""


def test_a_server_gets_the_current_environment_directory_and_code(own_template, tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    config = {"authorizer.class.name": "own:Own"}
    monkeypatch.setenv("SHOP", "first")
    TEMPLATE.prepare()
    draws = set()
    for edition, shop in [(1, "second"), (22, None)]:
        (tmp_path / "own.py").write_text(AUTHORIZER.format(edition))
        (place := tmp_path / str(edition)).mkdir()
        monkeypatch.chdir(place)
        monkeypatch.setenv("SHOP", shop) if shop else monkeypatch.delenv("SHOP")
        with Cluster(config=config) as cluster:
            assert all(map(is_forked, processes(cluster)))
            draws.add(cluster.logs(0).split(f"edition {edition} {shop} {place} draw ")[1].split()[0])
    assert len(draws) == 2


@pytest.mark.parametrize(
    ("name", "value"), [(SWITCH, "1"), (METHOD, "pipe"), ("PYTHONPATH", "/nowhere"), ("ODRADEK_NO_EXTENSIONS", "yes")]
)
def test_programs_are_started_after_a_change(monkeypatch, name, value):
    with monkeypatch.context() as changed:
        changed.setenv(name, value)
        with Cluster() as cluster:
            assert not any(map(is_forked, processes(cluster)))
            assert name != "ODRADEK_NO_EXTENSIONS" or f"{name} is set" in cluster.logs(0)
    with Cluster() as cluster:
        assert all(map(is_forked, processes(cluster)))


def test_a_lasting_change_gets_a_new_template():
    old, limits = TEMPLATE._process.pid, resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limits[0] - 1, limits[1]))
    try:
        for is_fork in (False, True):
            with Cluster() as cluster:
                assert is_forked(cluster._process.address.pid) == is_fork
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        TEMPLATE.prepare()
        TEMPLATE.prepare()
    assert not Path(f"/proc/{old}").exists()


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
def test_a_cluster_outlives_its_template(own_template, monkeypatch, number):
    with Cluster() as cluster:
        cluster.produce("orders", "before")
        os.kill(TEMPLATE._process.pid, number)
        with monkeypatch.context() as impatient:
            impatient.setattr(owner, "_PATIENCE_S", 0.2)
            Cluster().start().stop()
        with Cluster() as later:
            assert all(map(is_forked, processes(later)))
        cluster.restart(0)
        assert [each.value for each in cluster.consume("orders", 1)] == [b"before"]
        servers = processes(cluster)
    assert not any(map(is_alive, servers))


def test_a_dead_template_is_replaced_three_times(own_template):
    forked = []
    for _ in range(6):
        with Cluster() as cluster:
            forked.append(is_forked(cluster._process.address.pid))
        if forked[-1]:
            TEMPLATE._process.kill()
            eventually(lambda: not is_alive(TEMPLATE._process.pid))
    assert forked == [True] * 4 + [False] * 2


THREADED = """
import sys, threading
if "_template" in sys.orig_argv:
    notes = open(__file__ + ".notes", "a", buffering=1)
    print("start", file=notes)
    def note(event, arguments):
        if event == "import" and arguments[0] == {0!r}:
            threading.Thread(target=threading.Event().wait, daemon=True).start()
        elif event == "import" and arguments[0] == "click":
            print("imports", file=notes)
    sys.addaudithook(note)
"""


@pytest.mark.parametrize(("module", "notes"), [("odradek.errors", ["start"]), ("kazoo", ["start", "imports"])])
def test_a_template_with_a_thread_gives_up_early_and_for_good(own_template, tmp_path, monkeypatch, module, notes):
    """The thread starts with the import of the module."""
    (tmp_path / "sitecustomize.py").write_text(THREADED.format(module))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    for _ in range(2):
        with Cluster() as cluster:
            assert not any(map(is_forked, processes(cluster)))
    assert (tmp_path / "sitecustomize.py.notes").read_text().split() == notes


@pytest.mark.parametrize("has_packages", [False, True])
@pytest.mark.parametrize("searches_them", [False, True])
def test_another_home_matters_only_for_its_packages(own_template, tmp_path, monkeypatch, has_packages, searches_them):
    monkeypatch.setattr(site, "ENABLE_USER_SITE", searches_them)
    monkeypatch.delenv("PYTHONUSERBASE", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path / "first"))
    TEMPLATE.prepare()
    monkeypatch.setenv("HOME", str(tmp_path))
    if has_packages:
        (tmp_path / ".local/lib/python{}.{}/site-packages".format(*sys.version_info)).mkdir(parents=True)
    with Cluster() as cluster:
        assert set(map(is_forked, processes(cluster))) == {not (has_packages and searches_them)}


def test_paused_servers_end_with_their_supervisor():
    with Cluster() as cluster, Cluster() as other:
        servers = processes(cluster)
        keepers = list(map(parent_of, servers[1:]))
        cluster.pause(0)
        os.kill(servers[0], signal.SIGKILL)
        eventually(lambda: not any(map(is_alive, servers + keepers)))
        with pytest.raises(ClusterError):
            cluster.running()
        other.create_topic("unharmed")


def _use_a_cluster(_=None):
    with Cluster() as cluster:
        assert is_forked(cluster._process.address.pid)
        return cluster.produce("orders", "one")[0].offset


def test_threads_start_clusters_at_once(own_template):
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(_use_a_cluster, range(3))) == [0, 0, 0]


@pytest.mark.filterwarnings("ignore:.*use of fork")
def test_a_fork_of_the_program_leaves_its_template_alone():
    with Cluster() as cluster:
        child = multiprocessing.get_context("fork").Process(target=_use_a_cluster)
        child.start()
        child.join(100)
        assert child.exitcode == 0
        cluster.restart(0)
        assert all(map(is_forked, processes(cluster)))
    assert _use_a_cluster() == 0


WATCHED_IMPORTS = """
import os, random
import sysconfig  # it reads HOME for the folder of the user's packages, which is one of the conditions
read = type(os.environ).__getitem__
type(os.environ).__getitem__ = lambda self, name: (print(name), read(self, name))[1]
os.urandom = os.getpid = os.getcwd = random._urandom = None
from odradek.cli.servers import template
template.serve = lambda _: None
template.run_template(0)
"""


def test_imports_read_only_known_variables_and_draw_nothing():
    names = subprocess.check_output([sys.executable, "-c", WATCHED_IMPORTS], text=True, timeout=100).split()
    assert "ODRADEK_NO_EXTENSIONS" in names
    assert [each for each in names if not each.startswith(READ_AT_START)] == []


def _resident_kib(pid):
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * resource.getpagesize() // 1024


def test_nothing_accumulates_in_200_clusters():
    _use_a_cluster()
    ours = [os.getpid(), TEMPLATE._process.pid]

    def held():
        return descendants(ours[1]), [len(descriptors_of(each)) for each in ours]

    before, memory = held(), list(map(_resident_kib, ours))
    for _ in range(200):
        _use_a_cluster()
    eventually(lambda: {*held()[0]} <= {*before[0]})
    assert all(now <= then for now, then in zip(held()[1], before[1], strict=True))
    assert max(_resident_kib(pid) - then for pid, then in zip(ours, memory, strict=True)) < 2048
