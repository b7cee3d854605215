"""One round of `python -m tests.campaign --profile tiered`."""

import re
import subprocess
import sys

from tests.support.cluster import ROOT


def test_nothing_is_lost_or_repeated_while_brokers_and_the_store_fail():
    command = [sys.executable, "-m", "tests.campaign", "--profile", "tiered", "--minutes", "0.4", "--seed", "1"]
    with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as campaign:
        try:
            told, _ = campaign.communicate(timeout=600)
        finally:
            campaign.terminate()  # and not killed: its servers would stay
    assert campaign.returncode == 0, told[-6000:]
    for name in ("remote segments", "rows read by Spark", "aborted transfers", "kill store", "torn", "lost disk"):
        assert re.search(rf"'{name}': [1-9]", told), (name, told)
