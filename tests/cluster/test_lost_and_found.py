"""A log directory can be the top of a file system, whose `lost+found` the broker's user cannot read."""

import os
import subprocess

import pytest

from odradek.platform.children.program import ODRADEK
from tests.support.commands import run
from tests.support.machines import Machine

# Without these capabilities, permissions apply to root too.
UNPRIVILEGED = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.geteuid() == 0 else []


def unprivileged(*command):
    return subprocess.run([*UNPRIVILEGED, *command], capture_output=True, text=True, check=False)


@pytest.mark.parametrize("processes", [1, 2])
def test_brokers_and_tools_ignore_it(chroot, tmp_path, request, processes):
    machine = Machine(0, tmp_path, chroot)
    machine.prefix = UNPRIVILEGED
    request.addfinalizer(machine.kill)
    for each in machine.log_dirs:
        (each / "lost+found").mkdir(0, parents=True)
        assert "Permission denied" in unprivileged("env", "LC_ALL=C", "ls", each / "lost+found").stderr

    machine.start(processes)
    assert run("topics", "create", "orders", "--partitions", "4", "-b", machine.address).code == 0
    assert run("produce", "orders", "-b", machine.address, stdin=b"kept\n").code == 0
    machine.stop()
    verified = unprivileged(*ODRADEK, "log", "verify", machine.log_dirs[0])
    assert verified.returncode == 0, verified

    machine.start(processes)
    assert run("consume", "orders", "--from-beginning", "--max", "1", "-b", machine.address).out == "kept\n"
    assert "lost+found" not in machine.log
    for each in machine.log_dirs:
        (each / "lost+found").rmdir()
