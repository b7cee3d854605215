"""The example of docs/command-line/schemas.md, run by a shell as it is written."""

import json
import os
import re
import shlex
import subprocess
import sys

from tests.support.cluster import python_environment
from tests.support.paths import ROOT


def test_the_page(cluster, tmp_path):
    page = (ROOT / "docs" / "command-line" / "schemas.md").read_text(encoding="utf-8")
    (commands,), (printed,) = (re.findall(rf"```{kind}\n(.*?)```", page, re.DOTALL) for kind in ("sh", "json"))
    script = f'odradek() {{ {shlex.quote(sys.executable)} -m odradek "$@"; }}\n{commands}'
    environment = {**os.environ, **python_environment(), "ODRADEK_BOOTSTRAP_SERVERS": cluster.bootstrap}
    done = subprocess.run(
        ["sh", "-ec", script], cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout.splitlines()[-1]) == json.loads(printed)
