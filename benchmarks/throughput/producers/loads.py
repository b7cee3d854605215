"""The loads, and a client process that puts one on a topic."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benchmarks.matrix.clusters import Target
from benchmarks.matrix.loads import Sample
from benchmarks.method.raw_clients import WAIT_S
from benchmarks.method.raw_topic import Brokers, RawTopic, raw_topic
from benchmarks.method.targets import CLOCK, cpu_seconds
from odradek.dev.zookeeper.apache import find_java
from odradek.timer.polling import wait_until
from tests.reference.kafka import libraries
from tests.support.paths import ROOT

CLIENTS: Final = ("java", "librdkafka")
SYNCING_KAFKA: Final = "kafka-syncs"
"""The name of the target whose topics have `flush.messages=1`."""


@dataclass(frozen=True)
class Load:
    """What the one producer sends."""

    name: str
    record_bytes: int
    is_keyed: bool
    outstanding: int
    partitions: int = 24
    unit: str = "records/s"


def _flat_out(name: str, record_bytes: int, *, is_keyed: bool) -> Load:
    """Only the clients' default buffers bound it: Java's 32 MiB, and librdkafka's 100,000 records."""
    return Load(name, record_bytes, is_keyed, min((32 << 20) // record_bytes, 100_000))


LOADS: Final = (
    Load("one-at-a-time", 200, True, 1),
    Load("100-outstanding", 200, True, 100),
    Load("240-partitions", 200, True, 100, partitions=240),
    _flat_out("flat-200b-keyed", 200, is_keyed=True),
    _flat_out("flat-1kb", 1_000, is_keyed=False),
    _flat_out("flat-100kb", 100_000, is_keyed=False),
)


class Client:
    """The process that has the producers of all targets, so that each target gets the same compiled client."""

    def __init__(self, name: str) -> None:
        self._command = [sys.executable, "-m", "benchmarks.throughput.producers.sender"]
        if name == "java":
            source = str(Path(__file__).with_name("Sender.java"))
            self._command = [find_java(), "-Xmx512m", "-cp", f"{libraries()}/*", source]
        self._process: subprocess.Popen[str] | None = None

    def ask(self, *words: object) -> list[str]:
        """Send a command of `sender.py`, and return the response. After a failure, the next starts a new process."""
        if self._process is None:
            pipe = subprocess.PIPE
            self._process = subprocess.Popen(self._command, stdin=pipe, stdout=pipe, text=True, cwd=ROOT)
        assert self._process.stdout is not None
        try:
            print(*words, file=self._process.stdin, flush=True)
            if not (response := self._process.stdout.readline().split()):
                raise RuntimeError("the client has exited")
        except BaseException:
            self.close()
            raise
        return response

    def cpu_seconds(self) -> float:
        return 0.0 if self._process is None else cpu_seconds(self._process.pid)

    def close(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            process.kill()
            process.communicate()

    @contextmanager
    def sending(self, load: Load, target: Target) -> Iterator[Sending]:
        """A new topic with a replica on each broker, and its producer."""
        brokers, configs = target.brokers, {"flush.messages": "1"} if target.name == SYNCING_KAFKA else {}
        with raw_topic(brokers, load.partitions, len(brokers.pids), configs=configs) as topic:
            self.ask("open", topic.name, brokers.bootstrap)
            try:
                yield Sending(load, self, brokers, topic)
            finally:
                if self._process is not None:
                    self.ask("close", topic.name)


@dataclass
class Sending:
    """A load on one target."""

    load: Load
    client: Client
    brokers: Brokers
    topic: RawTopic
    stored_bytes: int = 0

    def window(self, seconds: float, compare_bytes: bool = False) -> Sample:
        """Run for about `seconds`. Raises RuntimeError unless the topic has as many records as were acknowledged."""
        load, client, brokers = self.load, self.client, self.brokers
        os.sync()  # or the disk would write what an earlier window without syncs has left
        broker_s, client_s, keys = brokers.cpu_seconds(), client.cpu_seconds(), "keyed" if load.is_keyed else "plain"
        records, took, total = client.ask("send", self.topic.name, seconds, load.record_bytes, load.outstanding, keys)
        broker_s, client_s = brokers.cpu_seconds() - broker_s, client.cpu_seconds() - client_s
        if not wait_until(lambda: sum(self.topic.end_offsets().values()) == int(total), CLOCK, WAIT_S * 1000):
            raise RuntimeError(f"the end offsets are {self.topic.end_offsets()}, acknowledged were {total} records")
        self.stored_bytes = int(total) * load.record_bytes * len(brokers.pids)
        return Sample(int(records), int(records), float(took), broker_s, client_s)
