"""The CPU time of the Compose cluster while it idles, with its health checks. Start the cluster first.

python -m benchmarks.footprint.idle_compose [--project odradek] [--seconds 60] [--json]

A container's figure is that of its control group, which includes its checks. The engine's is that of dockerd,
containerd and their helpers, where this host's /proc shows them; it includes their work for any other container, and
the checks a second time, so the total is an upper bound.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path

ENGINE = "engine"
_ENGINE_PROGRAMS = ("dockerd", "containerd", "containerd-shim", "docker-proxy")
_USAGE = "cat /sys/fs/cgroup/cpu.stat /sys/fs/cgroup/cpuacct/cpuacct.usage 2>/dev/null; true"


def _docker(*words: str) -> str:
    return subprocess.run(["docker", *words], capture_output=True, text=True, check=True, timeout=60).stdout


def _container_s(container: str) -> float:
    """Version 2 of control groups counts microseconds, and version 1 nanoseconds."""
    text = _docker("exec", container, "sh", "-c", _USAGE)
    found = re.search(r"usage_usec (\d+)", text)
    return int(found[1]) / 1e6 if found else int(text.split()[-1]) / 1e9


def _engine_s() -> float | None:
    """With the children that have ended, such as the runc of each check."""
    ticks = []
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            name, _, rest = path.read_text().partition("(")[2].rpartition(")")
            if name in _ENGINE_PROGRAMS:
                ticks.append(sum(map(int, rest.split()[11:15])))
    return sum(ticks) / os.sysconf("SC_CLK_TCK") if ticks else None


def measure(project: str, seconds: float) -> dict[str, float]:
    """Percent of one core, for each service and for the engine."""
    label = "com.docker.compose"
    listed = _docker(
        "ps", f"--filter=label={label}.project={project}", f'--format={{{{.Label "{label}.service"}}}} {{{{.ID}}}}'
    )
    containers = dict(sorted(line.split() for line in listed.splitlines()))
    if not containers:
        sys.exit(f"the project {project} has no running containers; run `docker compose up --wait` first")
    before = {name: (_container_s(each), time.monotonic()) for name, each in containers.items()}
    engine_before = _engine_s()
    time.sleep(seconds)
    engine_after = _engine_s()
    shares = {
        name: 100 * (_container_s(containers[name]) - used_s) / (time.monotonic() - at)
        for name, (used_s, at) in before.items()
    }
    if engine_before is not None and engine_after is not None:
        shares[ENGINE] = 100 * (engine_after - engine_before) / seconds
    return shares


def main() -> None:
    """Run it from the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--project", default="odradek", help="the name of the Compose project")
    parser.add_argument("--seconds", type=float, default=60, help="how long to measure")
    parser.add_argument("--json", action="store_true", help="one object on standard output")
    options = parser.parse_args()
    if options.seconds <= 0:
        parser.error("--seconds must be positive")
    shares = measure(options.project, options.seconds)
    shares["total"] = sum(shares.values())
    if options.json:
        print(json.dumps(shares))
    else:
        print(*(f"{name:12} {share:5.1f}% of a core" for name, share in shares.items()), sep="\n")


if __name__ == "__main__":
    main()
