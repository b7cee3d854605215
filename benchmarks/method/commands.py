"""Times a whole process, its start included."""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO

from benchmarks.method.targets import ROOT


def odradek(*arguments: str) -> list[str]:
    return [sys.executable, "-m", "odradek", *arguments]


def timed(
    words: Sequence[str], variables: Mapping[str, str], out: IO[bytes] | int = subprocess.DEVNULL
) -> tuple[float, float]:
    """The seconds of a command, and its peak resident size in MB, sampled every 5 ms. Raises RuntimeError if it fails.

    `variables` are those of a broker's target, so that the command has cached bytecode, as an installation has it.
    """
    peak_kb = 0
    with tempfile.TemporaryFile() as errors:
        began = time.perf_counter()
        with subprocess.Popen(words, cwd=ROOT, env={**os.environ, **variables}, stdout=out, stderr=errors) as child:
            while child.poll() is None:
                if peak := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{child.pid}/status").read_text()):
                    peak_kb = int(peak[1])
                time.sleep(0.005)
        seconds = time.perf_counter() - began
        if child.returncode:
            errors.seek(0)
            raise RuntimeError(errors.read().decode(errors="replace"))
    return seconds, peak_kb / 1024
