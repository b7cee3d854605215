"""The short form of the production profile: 500 topics, and each kind of fault once."""

import re
import sys

import pytest

from odradek.dev import ports
from odradek.platform.children.child import ManagedProcess
from odradek.timer.polling import wait_until
from tests.support.cluster import CLOCK, python_environment

OPTIONS = "--profile production --minutes 0 --topics 500 --groups 50 --rate 50 --limit-seconds 240"


@pytest.mark.timeout(1500)
def test_a_large_secured_cluster_stays_available_and_loses_nothing(tmp_path):
    # It keeps to this worker's ports, or another worker could take the port of a killed server.
    program = (
        f"import runpy; from odradek.dev import ports; ports.PORTS = {ports.PORTS}; "
        "runpy.run_module('tests.campaign', run_name='__main__')"
    )
    command = [sys.executable, "-c", program, *OPTIONS.split()]
    environment = python_environment()
    campaign = ManagedProcess("campaign", command, tmp_path / "campaign.log", environment=environment)
    try:
        wait_until(lambda: not campaign.is_running, CLOCK, 1_200_000, 500)
    finally:
        code = campaign.stop(280)
    output = campaign.log_file.read_text()
    print(f"\n{output}")
    assert code == 0, output[-6000:]
    for kind in ("election", "frozen server", "quorum loss", "broker kill", "rolling restart"):
        assert re.search(rf"{kind} +acks=all +\d+ checks", output), kind
    assert int(re.search(r"Spark read (\d+) records", output)[1]) > 4000
    assert re.search(r"'aborted': \d+", output)
