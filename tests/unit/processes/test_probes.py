"""The machine's HTTP port."""

import subprocess
import sys


def test_a_machine_without_the_port_loads_no_http_parser():
    program = "import sys, odradek.processes.start; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert "odradek.processes.probes" in loaded
    assert "h11" not in loaded
