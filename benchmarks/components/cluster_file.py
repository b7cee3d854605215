"""How long `odradek apply --dry-run` takes for a large file that the cluster agrees with.

    python -m benchmarks.components.cluster_file [--topics 2000] [--acls 5000] [--rounds 3] [--quick]

One broker with an authorizer has the topics, each with two configs, and the ACLs, ten for each user. Each round is a
new process. The seconds include its start; the processor seconds are those of the command alone.
"""

from __future__ import annotations

import argparse
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks.method.rounds import Spread
from odradek import Cluster

_SETTINGS = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS",
    "odradek.default.sync.enable": "false",
}
_ACLS_OF_A_USER = 10


def file_text(topics: int, acls: int) -> str:
    lines = ["topics:"]
    for number in range(topics):
        lines += [f"  topic-{number}:", "    partitions: 1", "    replication-factor: 1"]
        lines.append("    configs: {retention.ms: 30d, cleanup.policy: delete}")
    lines.append("users:")
    for number in range(acls):
        if not number % _ACLS_OF_A_USER:
            lines += [f"  user-{number}:", "    acls:"]
        lines.append(f"      - {{topic: topic-{number % topics}, operations: [read]}}")
    return "\n".join(lines) + "\n"


def timed(command: list[str]) -> tuple[float, float]:
    """The seconds and the processor seconds of a command that must succeed."""
    before, start = resource.getrusage(resource.RUSAGE_CHILDREN), time.perf_counter()
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    seconds, after = time.perf_counter() - start, resource.getrusage(resource.RUSAGE_CHILDREN)
    return seconds, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--topics", type=int, default=2000)
    parser.add_argument("--acls", type=int, default=5000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--quick", action="store_true", help="a hundredth of the sizes, and one round")
    options = parser.parse_args()
    topics, acls, rounds = (20, 50, 1) if options.quick else (options.topics, options.acls, options.rounds)
    with tempfile.TemporaryDirectory() as directory, Cluster(config=_SETTINGS) as cluster:
        file = Path(directory, "cluster.yaml")
        file.write_text(file_text(topics, acls))
        command = [sys.executable, "-m", "odradek", "apply", str(file), "-b", cluster.bootstrap_servers]
        print(f"{topics} topics and {acls} ACLs")
        print(f"first run: {timed([*command, '--force', '--allow-risky'])[0]:.2f} s")
        seconds, processor = zip(*(timed([*command, "--dry-run"]) for _ in range(rounds)), strict=True)
    print(f"dry run, seconds: {Spread.of(seconds)}")
    print(f"dry run, processor seconds: {Spread.of(processor)}")


if __name__ == "__main__":
    main()
