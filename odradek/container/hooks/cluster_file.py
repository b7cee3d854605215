"""The last hook of an installation or upgrade, which applies the cluster file."""

from __future__ import annotations

import hashlib
import re
import subprocess
import sys
from pathlib import Path

from odradek.timer.clock import Clock

_REFUSAL = "pass --allow-risky"
_RISKY_CHANGE = re.compile(r"^(.*)\n    ! ", re.MULTILINE)
_HOUR_MS = 3_600_000
_VALID_HOURS = 24


def apply_file(folder: Path, allowed: str, clock: Clock) -> int:
    """Run `odradek apply`, and return its exit code. Risky changes are made only if `allowed` is their code.

    The code stays in the values, so it covers the files and the listed changes. It also expires, because the same
    change is due again if somebody undoes it by hand.
    """
    done = _apply(folder)
    files = [(path.name, path.read_bytes()) for path in sorted(folder.iterdir()) if path.is_file()]
    changes, hour = sorted(_RISKY_CHANGE.findall(done.stdout)), clock.wall_ms() // _HOUR_MS
    codes = [_code(files, changes, hour - age) for age in range(_VALID_HOURS + 1)]
    if _REFUSAL in done.stdout and allowed in codes:
        done = _apply(folder, "--allow-risky")
    print(done.stdout.replace(_REFUSAL, f"upgrade with --set clusterFile.allowRisky={codes[0]}"), end="")
    return done.returncode


def _apply(folder: Path, *options: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "odradek", "apply", str(folder / "cluster.yaml"), "--force", *options]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def _code(*facts: object) -> str:
    return f"file-{hashlib.sha256(repr(facts).encode()).hexdigest()[:10]}"
