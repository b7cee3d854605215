"""The last hook of an installation or upgrade, which applies the cluster file."""

from __future__ import annotations

import hashlib
import subprocess
import sys
from pathlib import Path


def apply_file(folder: Path, allowed: str) -> int:
    """Run `odradek apply`, and return its exit code. Risky changes are made only if `allowed` is these files' code.

    A plain switch would stay in the values, and allow the risky changes of every later upgrade.
    """
    files = [(path.name, path.read_bytes()) for path in sorted(folder.iterdir()) if path.is_file()]
    code = f"file-{hashlib.sha256(repr(files).encode()).hexdigest()[:10]}"
    command = [sys.executable, "-m", "odradek", "apply", str(folder / "cluster.yaml"), "--force"]
    command += ["--allow-risky"] * (allowed == code)
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    print(done.stdout.replace("pass --allow-risky", f"upgrade with --set clusterFile.allowRisky={code}"), end="")
    return done.returncode
