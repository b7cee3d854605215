"""`odradek backup create` beside a plain consumer, and `odradek backup restore`, for small and large batches.

    python -m benchmarks.throughput.backup [--quick] [--json] [--rounds N] [--only TEXT]
        [--megabytes N] [--partitions N ...] [--tree ../previous]

Each figure is of the whole process, its start included, against one Odradek broker. A record has 1,000 bytes and is not
compressed. A small batch has one record, and a large one up to 500. The consumer is kcat, which writes the values to a
file that it does not sync. The backup is a new folder on the same disk, and the restore goes to a new topic. It needs
four times the size as free disk. The memory is the process's peak resident size. Another tree only backs up, since it
may not read this one's format.
"""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from confluent_kafka import Producer

from benchmarks.method.commands import add_tree_option, lone_broker, odradek, timed, trees_of
from benchmarks.method.rounds import Found, Workloads, limits_of, parser_of, report, run_rounds
from benchmarks.method.targets import CLOCK, ROOT, OdradekTarget
from odradek.client.groups.offsets import end_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient

RECORD = bytes(1_000)
BATCHES = {"small": 1, "large": 500}
_KCAT = ("-X", "queued.min.messages=10000000", "-X", "queued.max.messages.kbytes=1000000", "-X", "fetch.wait.max.ms=5")


class BackupBench:
    """A topic, and a backup of it. Small batches get a tenth of the size."""

    def __init__(self, broker: OdradekTarget, directory: Path, batches: str, partitions: int, megabytes: int) -> None:
        self._broker, self._partitions = broker, partitions
        self._name, self._topic = f"{batches} batches, {partitions} partitions", f"{batches}-{partitions}"
        self._records = megabytes * (100 if batches == "small" else 1_000)
        self._saved, self._scratch = directory / f"backup-{self._topic}", directory / "scratch"
        self._batch = BATCHES[batches]
        self._is_filled = False

    def workloads(self, tree: Path | None, number: int) -> Workloads:
        """Return those of a source tree's command, or with None those of kcat."""
        if tree is None:
            return {f"back up {self._name}": self._consume}
        restore = {f"restore {self._name}": partial(self._restore, number)} if tree == ROOT else {}
        return {f"back up {self._name}": partial(self._back_up, tree), **restore}

    def _fill(self) -> None:
        """Only once a workload needs it, so that --only saves this time too."""
        if self._is_filled:
            return
        self._broker.create_topic(self._topic, self._partitions)
        settings = {"enable.idempotence": True, "batch.num.messages": self._batch, "linger.ms": 100}
        producer = Producer({"bootstrap.servers": self._broker.address, **settings})
        for number in range(self._records):
            producer.produce(self._topic, RECORD, partition=number * self._partitions // self._records)
            if number % 50_000 == 49_999:
                producer.flush()
        producer.flush()
        self._check(self._topic)
        self._is_filled = True

    def _back_up(self, tree: Path) -> Found:
        self._fill()
        found = self._run(odradek("backup", "create", str(self._scratch), "--topic", self._topic), tree)
        shutil.rmtree(self._scratch)
        return found

    def _consume(self) -> Found:
        self._fill()
        with tempfile.TemporaryFile(dir=self._scratch.parent) as out:
            words = ["kcat", *_KCAT, "-C", "-t", self._topic, "-e", "-q", "-D", "", "-b", self._broker.address]
            found = self._figures(*timed(words, {}, out))
            if out.seek(0, 2) < self._records * len(RECORD):
                raise RuntimeError("kcat has not read every record")
        return found

    def _restore(self, number: int) -> Found:
        self._fill()
        if not self._saved.exists():
            self._run(odradek("backup", "create", str(self._saved), "--topic", self._topic))
        copy = f"copy-{number}"
        found = self._run(odradek("backup", "restore", str(self._saved), "--topic", self._topic, "--as", copy))
        self._check(copy)
        self._broker.delete_topic(copy)
        return found

    def _check(self, topic: str) -> None:
        with ClusterClient(self._broker.address, "benchmark", CLOCK) as client:
            ends = end_offsets(client, [TopicPartition(topic, each) for each in range(self._partitions)])
        if sum(ends.values()) != self._records:
            raise RuntimeError(f"{topic} has {sum(ends.values())} of {self._records} records")

    def _run(self, command: list[str], tree: Path = ROOT) -> Found:
        return self._figures(*timed([*command, "-b", self._broker.address], self._broker.environment(), tree=tree))

    def _figures(self, seconds: float, peak_mb: float) -> Found:
        return {"MB/s": self._records * len(RECORD) / 1e6 / seconds, "MB of memory": peak_mb}


def _workloads(benches: Sequence[BackupBench], tree: Path | None, number: int) -> Workloads:
    return {name: run for each in benches for name, run in each.workloads(tree, number).items()}


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--megabytes", type=int, help="the size of a topic of large batches (1000, or 20 with --quick)")
    parser.add_argument("--partitions", type=int, nargs="+", default=[10, 1000], help="of each topic (10 1000)")
    add_tree_option(parser)
    options = parser.parse_args()
    megabytes = options.megabytes or (20 if options.quick else 1_000)
    with lone_broker() as (broker, directory):
        benches = [
            BackupBench(broker, directory, kind, count, megabytes) for count in options.partitions for kind in BATCHES
        ]
        tools = {tool: partial(_workloads, benches, tree) for tool, tree in {**trees_of(options), "kcat": None}.items()}
        outcome = run_rounds(tools, options.rounds or (1 if options.quick else 3), options.only, limits_of(options))
    report(outcome, options.json)


if __name__ == "__main__":
    main()
