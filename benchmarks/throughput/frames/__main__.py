"""`read_topic`, `scan_topic` and `write_topic` with a Polars frame, beside loops over confluent-kafka.

    python -m benchmarks.throughput.frames [--quick] [--json] [--rounds N] [--only TEXT] [--records N]

A million orders of seven fields lie in six partitions of one broker. The variations have nested values, 1,000
partitions, 100 records, and ten times as many. The loops use orjson or `json.loads`, fastavro and protobuf;
`read_ndjson` hands the joined values to Polars. A scan only counts its rows. The loops leave out the largest size.

Each trial is a new process. Its time leaves out the imports, and its peak resident size includes them and the frame.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

from benchmarks.method.commands import lone_broker
from benchmarks.method.machine_load import LoadMeter, read_machine
from benchmarks.method.rounds import Comparison, Conditions, Found, limits_of, parser_of, report
from benchmarks.method.targets import CLOCK, ROOT, OdradekTarget
from benchmarks.throughput.frames import orders
from benchmarks.throughput.frames.trial import Trial
from odradek.client.groups.offsets import end_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.timer.polling import wait_until

RECORDS = 1_000_000
_MOST_LOOPED = 2_000_000
"""For more records, a loop takes minutes and several GB."""


class Variation(NamedTuple):
    records: int
    partitions: int = 6
    is_nested: bool = False


class Bench:
    """The orders of one variation in one format, with a folder as their registry."""

    def __init__(self, broker: OdradekTarget, folder: Path, format_: str, variation: Variation) -> None:
        self._broker = broker
        self._trial = Trial("", broker.address, folder.name, str(folder), format_, *variation)
        folder.mkdir()
        if format_ != "JSON":
            file = folder / ("1.avsc" if format_ == "Avro" else "1.proto")
            file.write_text(orders.schema(format_, is_nested=variation.is_nested).text)
            (folder / "subjects.json").write_text(json.dumps({f"{folder.name}-value": [1]}))

    def measure(self, comparison: Comparison, name: str, rounds: int) -> None:
        """Alternate the ways of writing, and then those of reading the topic that was written last."""
        trial = self._trial
        writes, reads = {"odradek": "write_topic"}, {"odradek": "read_topic", "scan": "scan_topic"}
        if trial.records <= _MOST_LOOPED:
            writes["loop"], reads["loop"] = "produce", "consume"
            reads |= {"read_ndjson": "read_ndjson"} if trial.format == "JSON" else {}
        self._broker.create_topic(trial.topic, trial.partitions)
        for verb, ways, run in (("write", writes, self._write), ("read", reads, self._run)):
            samples: dict[str, list[Found]] = {target: [] for target in ways}
            meter = LoadMeter(read_machine)
            with meter.watching():
                for target in list(ways) * rounds:
                    samples[target].append(run(ways[target]))
            for target, found in samples.items():
                comparison.record(f"{verb} {name}", target, found, Conditions.of(meter))
        self._broker.delete_topic(trial.topic)

    def _write(self, way: str) -> Found:
        trial = self._trial
        self._broker.delete_topic(trial.topic)
        self._broker.create_topic(trial.topic, trial.partitions)
        with ClusterClient(trial.servers, "benchmark", CLOCK) as client:
            partitions = [TopicPartition(trial.topic, each) for each in range(trial.partitions)]
            wait_until(lambda: len(end_offsets(client, partitions)) == len(partitions), CLOCK, 60_000)
            found = self._run(way)
            if (count := sum(end_offsets(client, partitions).values())) != trial.records:
                raise RuntimeError(f"{way} has stored {count} of {trial.records} records")
        return found

    def _run(self, way: str) -> Found:
        command = [sys.executable, "-m", Trial.__module__, json.dumps(self._trial._replace(way=way))]
        environment = {**os.environ, **self._broker.environment()}
        found: Found = json.loads(subprocess.check_output(command, cwd=ROOT, env=environment))
        return found


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--records", type=int, help=f"the number of orders ({RECORDS:,}, or 2,000 with --quick)")
    options = parser.parse_args()
    count = options.records or (2_000 if options.quick else RECORDS)
    variations = {
        "flat": Variation(count),
        "nested": Variation(count, is_nested=True),
        "1,000 partitions": Variation(count, 1_000),
        "100 records": Variation(100),
        "ten times": Variation(10 * count),
    }
    rounds = options.rounds or (1 if options.quick else 3)
    comparison = Comparison(rounds, limits_of(options))
    with lone_broker() as (broker, directory):
        for number, (kind, variation) in enumerate(variations.items()):
            for format_ in ("JSON", "Avro", "Protobuf"):
                if options.only in (name := f"{format_}, {kind}"):
                    Bench(broker, directory / f"{format_}-{number}", format_, variation).measure(
                        comparison, name, rounds
                    )
    report(comparison.outcome, options.json)


if __name__ == "__main__":
    main()
