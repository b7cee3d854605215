"""`odradek produce` and `odradek consume` beside kcat, on a million lines of 100 bytes.

    python -m benchmarks.throughput.command_line [--quick] [--json] [--rounds N] [--only TEXT]

Each figure is of the whole process, its start included, against one Odradek broker and one partition. Both producers
are idempotent and read the same file. Both consumers write to a file, which must equal the input. kcat's queues are
large enough for it never to pause. The memory is the process's peak resident size, sampled every 5 ms.
"""

from __future__ import annotations

import contextlib
import filecmp
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from benchmarks.method.rounds import Found, Workloads, limits_of, parser_of, report, run_rounds
from benchmarks.method.targets import CLOCK, ROOT, OdradekTarget, start_zookeeper
from odradek.client.groups.offsets import end_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient

LINES = 1_000_000
STORED = "stored"
_SETTINGS = {"log.segment.delete.delay.ms": "0", "file.delete.delay.ms": "0"}
_KCAT_PRODUCER = ("enable.idempotence=true", "linger.ms=20", f"queue.buffering.max.messages={LINES}")
_KCAT_CONSUMER = (f"queued.min.messages={2 * LINES}", "queued.max.messages.kbytes=1000000", "fetch.wait.max.ms=5")


def kcat(settings: Sequence[str], *arguments: str) -> list[str]:
    return ["kcat", *(word for each in settings for word in ("-X", each)), *arguments]


def odradek(*arguments: str) -> list[str]:
    return [sys.executable, "-m", "odradek", *arguments]


PRODUCERS: dict[str, Callable[[str, str], list[str]]] = {
    "odradek": lambda topic, file: odradek("produce", topic, "--file", file),
    "kcat": lambda topic, file: kcat(_KCAT_PRODUCER, "-P", "-t", topic, "-l", file),
}
CONSUMERS = {"odradek": odradek("consume", STORED, "-e"), "kcat": kcat(_KCAT_CONSUMER, "-C", "-t", STORED, "-e", "-q")}


class Bench:
    """The input file, and a topic that holds it."""

    def __init__(self, broker: OdradekTarget, directory: Path, lines: int) -> None:
        self._broker = broker
        self._lines = lines
        self._input, self._output = directory / "input", directory / "output"
        with self._input.open("wb") as file:
            file.writelines(b"%0100d\n" % number for number in range(lines))
        self._store("odradek", STORED)

    def workloads(self, tool: str, number: int) -> Workloads:
        return {"produce": partial(self._produce, tool, f"lines-{number}"), "consume": partial(self._consume, tool)}

    def _produce(self, tool: str, topic: str) -> Found:
        found = self._store(tool, topic)
        self._broker.delete_topic(topic)
        return found

    def _store(self, tool: str, topic: str) -> Found:
        self._broker.create_topic(topic)
        found = self._run(PRODUCERS[tool](topic, str(self._input)))
        with ClusterClient(self._broker.address, "benchmark", CLOCK) as client:
            (end,) = end_offsets(client, [TopicPartition(topic, 0)]).values()
        if end != self._lines:
            raise RuntimeError(f"{tool} stored {end} of {self._lines} lines")
        return found

    def _consume(self, tool: str) -> Found:
        found = self._run(CONSUMERS[tool])
        if not filecmp.cmp(self._input, self._output, shallow=False):
            raise RuntimeError(f"the output of {tool} differs from the input")
        return found

    def _run(self, command: list[str]) -> Found:
        peak_kb, words = 0, [*command, "-b", self._broker.address]
        environment = {**os.environ, **self._broker.environment()}  # with cached bytecode, as an installation has it
        with self._output.open("wb") as out, tempfile.TemporaryFile() as errors:
            began = time.perf_counter()
            with subprocess.Popen(words, cwd=ROOT, env=environment, stdout=out, stderr=errors) as child:
                while child.poll() is None:
                    if peak := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{child.pid}/status").read_text()):
                        peak_kb = int(peak[1])
                    time.sleep(0.005)
            seconds = time.perf_counter() - began
            if child.returncode:
                errors.seek(0)
                raise RuntimeError(errors.read().decode(errors="replace"))
        return {"lines/s": self._lines / seconds, "MB of memory": peak_kb / 1024}


def main() -> None:
    options = parser_of(__doc__).parse_args()
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        directory = Path(name)
        zookeeper = start_zookeeper(directory)
        stack.callback(zookeeper.stop)
        broker = OdradekTarget(directory, zookeeper.connect, _SETTINGS)
        stack.callback(broker.stop)
        broker.start()
        bench = Bench(broker, directory, LINES // 10 if options.quick else LINES)
        tools = {tool: partial(bench.workloads, tool) for tool in PRODUCERS}
        outcome = run_rounds(tools, options.rounds or (1 if options.quick else 7), options.only, limits_of(options))
    report(outcome, options.json)


if __name__ == "__main__":
    main()
