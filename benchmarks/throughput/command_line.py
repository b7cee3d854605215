"""`odradek produce`, `consume` and `copy` beside kcat, on 100 MB of lines: plain, with keys, as JSON, and large.

    python -m benchmarks.throughput.command_line [--quick] [--json] [--rounds N] [--only TEXT]
        [--megabytes N] [--tree ../previous]

Each figure is of the whole process, its start included, against one Odradek broker. A line has 100 bytes, or 10,000 if
it is large. Lines with keys go to six partitions, and the others to one. Both producers are idempotent and read the
same file. kcat has no JSON input, so it sends as plain lines what Odradek checks as JSON values. Both consumers write
to a file, which must hold the input's lines. kcat's queues are large enough for it never to pause.
`copy` is compared with one kcat that is piped into another, which keeps only values and keys.
The memory is the sum of the processes' peak resident sizes, sampled every 5 ms.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks.method.commands import add_tree_option, lone_broker, odradek, timed, trees_of
from benchmarks.method.rounds import Found, Workloads, limits_of, parser_of, report, run_rounds
from benchmarks.method.targets import CLOCK, ROOT, OdradekTarget
from odradek.client.groups.offsets import end_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient

LINES = 1_000_000
MEGABYTES = 100
_KCAT_PRODUCER = ("enable.idempotence=true", "linger.ms=20", f"queue.buffering.max.messages={LINES}")
_KCAT_CONSUMER = (f"queued.min.messages={2 * LINES}", "queued.max.messages.kbytes=1000000", "fetch.wait.max.ms=5")


def kcat(settings: Sequence[str], *arguments: str) -> list[str]:
    return ["kcat", *(word for each in settings for word in ("-X", each)), *arguments]


class Kind(NamedTuple):
    """An input, whose line takes its number, and the options of each tool for it."""

    line: bytes
    produce: dict[str, list[str]]
    consume: dict[str, list[str]]
    partitions: int = 1
    lines: int = LINES


KINDS = {
    "lines": Kind(b"%0100d\n", {}, {}),
    "keys": Kind(
        b"%010d:" + b"v" * 89 + b"\n",
        {"odradek": ["--key-separator", ":"], "kcat": ["-K", ":", "-X", "partitioner=murmur2_random"]},
        {"odradek": ["--print-key", "--key-separator", ":"], "kcat": ["-K", ":"]},
        partitions=6,
    ),
    "JSON": Kind(
        b'{"id": "%010d", "customer": "alice", "amount": 12.5, "items": [1, 2, 3], "note": "gift wrap"}\n',
        {"odradek": ["--input", "json-values"]},
        {"odradek": ["--json"], "kcat": ["-J"]},
    ),
    "large lines": Kind(b"%010000d\n", {}, {}, lines=LINES // 100),
}


class Bench:
    """The input file of one kind, and a topic that holds it."""

    def __init__(self, broker: OdradekTarget, directory: Path, name: str, megabytes: int) -> None:
        self._broker = broker
        self._name, self._kind = name, KINDS[name]
        self._lines = self._kind.lines * megabytes // MEGABYTES
        self._topic = name.replace(" ", "-")
        self._input, self._output = directory / self._topic, directory / "output"

    def workloads(self, tool: str, tree: Path, number: int) -> Workloads:
        topic = f"{self._topic}-{number}"
        found = {
            f"produce {self._name}": partial(self._trial, tree, topic, self._produce(tool, topic)),
            f"consume {self._name}": partial(self._consume, tool, tree),
        }
        if self._name != "JSON":  # a copy does not look into the values
            found[f"copy {self._name}"] = partial(
                self._trial, tree, f"{topic}-copy", *self._copy(tool, f"{topic}-copy")
            )
        return found

    def _fill(self) -> None:
        """Write the file and the topic, once a workload needs them, so that --only saves this time too."""
        if not self._input.exists():
            with self._input.open("wb") as file:
                file.writelines(self._kind.line % number for number in range(self._lines))
            self._store(ROOT, self._topic, self._produce("odradek", self._topic))

    def _copy(self, tool: str, topic: str) -> list[list[str]]:
        if tool == "odradek":
            return [odradek("copy", self._topic, topic)]
        return [
            kcat(_KCAT_CONSUMER, "-C", "-t", self._topic, "-e", "-q", *self._kind.consume.get(tool, [])),
            kcat(_KCAT_PRODUCER, "-P", "-t", topic, *self._kind.produce.get(tool, [])),
        ]

    def _produce(self, tool: str, topic: str) -> list[str]:
        command = {
            "odradek": odradek("produce", topic, "--file", str(self._input)),
            "kcat": kcat(_KCAT_PRODUCER, "-P", "-t", topic, "-l", str(self._input)),
        }[tool]
        return command + self._kind.produce.get(tool, [])

    def _trial(self, tree: Path, topic: str, *pipeline: list[str]) -> Found:
        self._fill()
        found = self._store(tree, topic, *pipeline)
        self._broker.delete_topic(topic)
        return found

    def _store(self, tree: Path, topic: str, *pipeline: list[str]) -> Found:
        self._broker.create_topic(topic, self._kind.partitions)
        found = self._run(tree, *pipeline)
        with ClusterClient(self._broker.address, "benchmark", CLOCK) as client:
            ends = end_offsets(client, [TopicPartition(topic, each) for each in range(self._kind.partitions)])
        if sum(ends.values()) != self._lines:
            raise RuntimeError(f"{topic} has {sum(ends.values())} of {self._lines} lines")
        return found

    def _consume(self, tool: str, tree: Path) -> Found:
        self._fill()
        command = {
            "odradek": odradek("consume", self._topic, "-e"),
            "kcat": kcat(_KCAT_CONSUMER, "-C", "-t", self._topic, "-e", "-q"),
        }[tool]
        found = self._run(tree, command + self._kind.consume.get(tool, []))
        lines = self._output.read_bytes().splitlines()
        if self._name == "JSON":
            lines = [json.loads(each)["payload" if tool == "kcat" else "value"].encode() for each in lines]
        if (lines if self._kind.partitions == 1 else sorted(lines)) != self._input.read_bytes().splitlines():
            raise RuntimeError(f"the output of {tool} differs from the input")
        return found

    def _run(self, tree: Path, *pipeline: list[str]) -> Found:
        *before, last = ([*command, "-b", self._broker.address] for command in pipeline)
        with self._output.open("wb") as out:
            seconds, peak_mb = timed(last, self._broker.environment(), out, piped_from=before, tree=tree)
        return {"lines/s": self._lines / seconds, "MB of memory": peak_mb}


def _workloads(benches: Sequence[Bench], tool: str, tree: Path, number: int) -> Workloads:
    return {name: run for each in benches for name, run in each.workloads(tool, tree, number).items()}


def main() -> None:
    parser = parser_of(__doc__)
    parser.add_argument("--megabytes", type=int, help=f"the size of each input ({MEGABYTES}, or a tenth with --quick)")
    add_tree_option(parser)
    options = parser.parse_args()
    megabytes = options.megabytes or (MEGABYTES // 10 if options.quick else MEGABYTES)
    with lone_broker() as (broker, directory):
        benches = [Bench(broker, directory, kind, megabytes) for kind in KINDS]
        tools = {name: partial(_workloads, benches, "odradek", tree) for name, tree in trees_of(options).items()}
        tools["kcat"] = partial(_workloads, benches, "kcat", ROOT)
        outcome = run_rounds(tools, options.rounds or (1 if options.quick else 7), options.only, limits_of(options))
    report(outcome, options.json)


if __name__ == "__main__":
    main()
