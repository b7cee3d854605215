"""The kernel's descriptor table is grown at the start."""

import subprocess
import sys

import pytest

PROGRAM = """
import os, re, resource, sys
from pathlib import Path
from odradek.log.files.handles import grow_descriptor_table

def facts():
    return re.search(r"FDSize:\\s*(\\d+)", Path("/proc/self/status").read_text())[1], len(os.listdir("/proc/self/fd"))

resource.setrlimit(resource.RLIMIT_NOFILE, (100, 1000))
before = facts()
grow_descriptor_table()
print(*before, *facts())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_the_table_grows_to_the_hard_limit_and_no_descriptor_stays_open():
    # A child inherits a table for all of its parent's open files, so a shell with few files is the parent.
    command = ["sh", "-c", '"$@" & wait', "sh", sys.executable, "-c", PROGRAM]
    size, opened, grown, still_open = map(int, subprocess.check_output(command).split())
    assert size < 1000 <= grown
    assert still_open == opened
