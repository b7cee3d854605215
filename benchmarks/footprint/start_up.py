"""The time from starting a broker to its first response, and its memory when idle.

python -m benchmarks.footprint.start_up [--quick] [--json] [--targets odradek,kafka]
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from benchmarks.method.machine_load import LoadMeter
from benchmarks.method.raw_comparison import KINDS, kinds_of
from benchmarks.method.rounds import Comparison, Conditions, log, report
from benchmarks.method.targets import BrokerTarget, KafkaTarget, OdradekTarget, resident_mb, start_zookeeper
from benchmarks.method.warm_up import QUICK
from tests.reference.kafka import ReferenceUnavailableError, libraries

IDLE_WAIT_S = 3.0


def _targets(kinds: Sequence[str], directory: Path, zookeeper: str) -> list[BrokerTarget]:
    """Kafka is left out if it is not available."""
    targets: list[BrokerTarget] = [OdradekTarget(directory, zookeeper)] if "odradek" in kinds else []
    if "kafka" in kinds:
        try:
            targets.append(KafkaTarget(directory, zookeeper, libraries()))
        except ReferenceUnavailableError as error:
            log(f"without Apache Kafka: {error}")
    return targets


def _measure(comparison: Comparison, target: BrokerTarget, idle_s: float) -> None:
    with (meter := LoadMeter()).watching():
        target.start()
    comparison.record("start to serving", target.name, [{"s": target.start_s}], Conditions.of(meter))
    with (meter := LoadMeter()).watching():
        time.sleep(idle_s)
    comparison.record("memory, idle", target.name, [{"MB": resident_mb(target.pid)}], Conditions.of(meter))


def main() -> None:
    """Run it from the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="read the memory without waiting")
    parser.add_argument("--json", action="store_true", help="one object on standard output")
    parser.add_argument("--targets", type=kinds_of, default=KINDS, help="comma-separated, of odradek, kafka")
    options = parser.parse_args()
    comparison = Comparison(1, QUICK)
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="start-up-")))
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        for target in _targets(options.targets, directory, zookeeper.connect):
            stack.callback(target.stop)
            _measure(comparison, target, 0 if options.quick else IDLE_WAIT_S)
    report(comparison.outcome, options.json)


if __name__ == "__main__":
    main()
