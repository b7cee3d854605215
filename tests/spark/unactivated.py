"""Runs a program as cron or a notebook does: with its environment's Python, but without activating that environment."""

import os
import subprocess
import sys
import venv

_LOOPBACK = {"spark.driver.host": "127.0.0.1", "spark.driver.bindAddress": "127.0.0.1", "spark.ui.enabled": "false"}


def run_unactivated(program, folder, **variables):
    """Return what it prints. The `python3` on its PATH is that of `folder/system`, which has no packages."""
    venv.create(folder / "system", symlinks=True)
    (folder / "job.py").write_text(program.replace(".getOrCreate()", f".config(map={_LOOPBACK}).getOrCreate()"))
    environment = {name: os.environ[name] for name in ("HOME", "JAVA_HOME") if name in os.environ}
    environment |= {"PATH": f"{folder / 'system' / 'bin'}{os.pathsep}{os.environ['PATH']}", **variables}
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    done = subprocess.run([sys.executable, "job.py"], cwd=folder, env=environment, timeout=500, **output)
    shown = "\n".join(line for line in done.stdout.splitlines() if not line.startswith("\t"))
    assert done.returncode == 0, shown
    return shown
