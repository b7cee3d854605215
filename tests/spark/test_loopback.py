"""A built-in job on a local master opens no port to other machines."""

import ipaddress
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cluster import python_environment
from tests.support.platforms import linux_only

# Prints the addresses at which the JVM listens, as /proc has them.
JOB = """
import json, os, pathlib
from odradek.spark_jobs.driver.session import Launch

pid = Launch(None, ()).open("ports")._jvm.java.lang.ProcessHandle.current().pid()
own = {os.path.realpath(each).rpartition("[")[2][:-1] for each in pathlib.Path(f"/proc/{pid}/fd").iterdir()}
rows = [line.split() for each in pathlib.Path("/proc/net").glob("tcp*") for line in open(each)]
print(json.dumps([row[1].partition(":")[0] for row in rows if row[3] == "0A" and row[9] in own]))
"""


def address(text):
    words = [int(text[at : at + 8], 16).to_bytes(4, sys.byteorder) for at in range(0, len(text), 8)]
    found = ipaddress.ip_address(b"".join(words))
    return getattr(found, "ipv4_mapped", None) or found


@linux_only("/proc")
@pytest.mark.timeout(300)
@pytest.mark.parametrize(("launcher", "ports"), [("python", 4), ("spark-submit", 3)])
def test_the_jvm_listens_only_on_loopback(tmp_path, launcher, ports):
    (tmp_path / "job.py").write_text(JOB)
    scripts = Path(sys.executable).parent
    environment = {**os.environ, **python_environment(), "PYSPARK_PYTHON": sys.executable}
    environment |= {"PYSPARK_DRIVER_PYTHON": sys.executable, "JDK_JAVA_OPTIONS": "-XX:TieredStopAtLevel=1"}
    del environment["SPARK_LOCAL_IP"]
    done = subprocess.run([scripts / launcher, "job.py"], cwd=tmp_path, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-3000:]
    [line] = [each for each in done.stdout.splitlines() if each.startswith('["')]
    addresses = [address(each) for each in json.loads(line)]
    assert [each.is_loopback for each in addresses] == [True] * ports, addresses
