"""Programs that patch the standard library, or run under a debugger, do not notice the template."""

import os
import signal
import subprocess
import sys

import pytest

from odradek.dev.children.template.owner import SWITCH
from odradek.dev.ports import free_ports
from odradek.platform.children.parent import METHOD
from tests.support.cluster import python_environment
from tests.support.debugger import Debugger
from tests.support.platforms import linux_only

pytestmark = linux_only("other systems start programs")

PATCHES = {
    "nothing": "",
    "gevent": "from gevent import monkey; monkey.patch_all()",
    "gevent-late": "import odradek.cluster; from gevent import monkey; monkey.patch_all()",
    "eventlet": "import eventlet; eventlet.monkey_patch()",
    "eventlet-late": "import odradek.cluster, eventlet; eventlet.monkey_patch()",
}
SUBPROCESSES = """
import asyncio, os, subprocess
from odradek import Cluster
from odradek.dev.children.template.owner import TEMPLATE
from tests.support.process_table import is_forked

async def from_a_loop():
    return await (await asyncio.create_subprocess_exec("true", preexec_fn=os.getpid)).wait()

def start_subprocesses():
    assert subprocess.check_output(["echo", "one"]) == b"one\\n"
    assert subprocess.call(["true"], preexec_fn=os.getpid) == 0
    if (child := os.fork()) == 0:
        os._exit(7)
    assert os.waitpid(child, 0)[1] == 7 << 8
    assert IS_PATCHED or asyncio.run(from_a_loop()) == 0

for _ in range(2):
    with Cluster() as cluster:
        start_subprocesses()
        cluster.produce("orders", "one")
        print(is_forked(cluster._process.address.pid), len(cluster.consume("orders")))
    start_subprocesses()
    if IS_PATCHED:  # then the library's own `Popen` has to notice the death
        TEMPLATE._process.kill()
        Cluster().start().stop()
"""
ONE_CLUSTER = """
from odradek import Cluster
with Cluster() as cluster:
    print("stored at", cluster.produce("orders", "one")[0].offset)
"""


@pytest.fixture
def start(tmp_path):
    started = []

    def start(source, *options):
        (tmp_path / "program.py").write_text(source)
        kept = {name: value for name, value in os.environ.items() if name not in (SWITCH, METHOD)}
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        command = [sys.executable, *options, tmp_path / "program.py"]
        started.append(subprocess.Popen(command, env=kept | python_environment(), text=True, process_group=0, **pipes))
        return started[-1]

    yield start
    for each in started:
        if each.poll() is None:
            os.killpg(each.pid, signal.SIGKILL)  # with a fork that hangs
            each.wait()


@pytest.mark.parametrize("patch", PATCHES)
def test_subprocesses_beside_a_cluster(start, patch):
    program = start(f"{PATCHES[patch]}\nIS_PATCHED = {patch != 'nothing'}\n{SUBPROCESSES}")
    shown, errors = program.communicate(timeout=90)
    assert (program.returncode, shown, "Traceback" in errors) == (0, "True 1\nTrue 1\n", False), errors


def test_pdb_stops_nowhere(start):
    shown, errors = start(ONE_CLUSTER, "-m", "pdb").communicate("continue\nquit\n", timeout=90)
    assert "stored at 0\nThe program finished" in shown, errors


def test_debugpy_stops_nowhere(start):
    [port] = free_ports(1)
    program = start(ONE_CLUSTER, "-m", "debugpy", "--listen", f"127.0.0.1:{port}", "--wait-for-client")
    debugger = Debugger(port)
    shown, errors = program.communicate(timeout=200)
    assert (shown, debugger.stops) == ("stored at 0\n", []), errors
    assert debugger.sessions == 5  # the program, the template, the supervisor, ZooKeeper and the broker
