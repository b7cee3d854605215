"""What `python -m tests.campaign` does, for a short while."""

from __future__ import annotations

import ast
import os
import re
import subprocess
import sys

from tests.support.cluster import ROOT, python_environment


def test_nothing_is_lost_doubled_or_reordered() -> None:
    command = [sys.executable, "-m", "tests.campaign", "--minutes", "0.2", "--seed", "4", "--brokers", "3"]
    environment = {**os.environ, **python_environment()}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=ROOT, env=environment, stdout=pipe, stderr=pipe, text=True) as campaign:
        try:
            told, errors = campaign.communicate(timeout=400)
        finally:
            campaign.terminate()  # and not killed: its brokers would stay
    print(f"\n{told}")
    assert campaign.returncode == 0, told[-3000:] + errors[-6000:]
    found = re.search(r"; (\d+) records acknowledged .* (\d+) faults ", told)
    assert found
    assert int(found[1]) > 500
    assert int(found[2]) > 0
    shared = re.search(r"; share group (\{.*?\});", told)
    assert shared
    shares = ast.literal_eval(shared[1])
    assert shares["records"] > 100
    assert shares["deliveries"] > shares["raw deliveries"] > 0, "both kinds of member received records"
    assert all(shares[name] > 0 for name in ("accepts", "releases", "rejects", "exhausted", "dead letters"))
    churned = re.search(r"; churn (\{.*?\});", told)
    assert churned
    churn = ast.literal_eval(churned[1])
    assert all(churn[name] > 0 for name in ("transfers", "recreations", "classic starts", "consumer starts"))
    assert "'wipe last in sync'" in told
    assert "'damaged file'" in told
    assert re.search(r"'kill share leader", told)
    assert re.search(r"'kill share (leader and )?coordinator'", told)
