"""What a test pays for a fresh `Cluster`: its start, a first record and its stop, in this tree and in another.

    python -m benchmarks.footprint.fresh_clusters [--quick] [--rounds 3] [--clusters 5] [--beside PYTHON]

Each round runs one process for each variant and size, which starts its clusters one after the other. `--beside` names
the interpreter of another installation. With `--group`, a consumer group of confluent-kafka also reads the record.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
from collections import defaultdict

_PROGRAM = """
import json, sys, time
from odradek import Cluster

brokers, clusters, group = map(int, sys.argv[1:])
if group:
    from confluent_kafka import Consumer
seconds = []
for _ in range(clusters):
    began = time.perf_counter()
    with Cluster(brokers) as cluster:
        cluster.produce("orders", "first")
        assert cluster.consume("orders", 1)[0].value == b"first"
        if group:
            consumer = Consumer({**cluster.client_config, "group.id": "g", "auto.offset.reset": "earliest"})
            consumer.subscribe(["orders"])
            assert consumer.poll(30).value() == b"first"
            consumer.close()
    seconds.append(time.perf_counter() - began)
print(json.dumps(seconds))
"""


def _measure(python: str, environment: dict[str, str], *arguments: int) -> list[float]:
    command = [python, "-P", "-c", _PROGRAM, *map(str, arguments)]
    inherited = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    seconds: list[float] = json.loads(subprocess.check_output(command, env=inherited | environment))
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--clusters", type=int, default=5, help="how many each process starts; at least 2")
    parser.add_argument("--quick", action="store_true", help="one round of two clusters")
    parser.add_argument("--group", action="store_true")
    parser.add_argument("--beside", metavar="PYTHON")
    options = parser.parse_args()
    rounds, clusters = (1, 2) if options.quick else (options.rounds, max(2, options.clusters))
    variants: dict[str, tuple[str, dict[str, str]]] = {
        "forked": (sys.executable, {}),
        "programs": (sys.executable, {"ODRADEK_NO_TEMPLATE": "1"}),
    }
    if options.beside:
        variants["beside"] = (options.beside, {})
    runs: dict[tuple[int, str], list[list[float]]] = defaultdict(list)
    for _ in range(rounds):
        for brokers in (1, 3):
            for name, (python, environment) in variants.items():
                runs[brokers, name].append(_measure(python, environment, brokers, clusters, int(options.group)))
    print(
        "| brokers | servers | first cluster, s | at worst | each further one, s | at worst |\n|--:|---|" + "--:|" * 4
    )
    for (brokers, name), found in runs.items():
        columns = [each[0] for each in found], [later for each in found for later in each[1:]]
        figures = " | ".join(f"{statistics.median(each):.2f} | {max(each):.2f}" for each in columns)
        print(f"| {brokers} | {name} | {figures} |")


if __name__ == "__main__":
    main()
