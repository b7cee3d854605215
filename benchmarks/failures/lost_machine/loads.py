"""The clients' processes, and what their output says of a fault."""

from __future__ import annotations

import sys
from collections import Counter, defaultdict
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import NamedTuple

from benchmarks.failures.lost_machine.client import CLIENTS, PARTITIONS
from benchmarks.failures.lost_machine.machines import MACHINES, Machines
from benchmarks.failures.lost_machine.topics import values_in
from odradek.client.admin.topics import create_topic
from odradek.platform.children.child import ManagedProcess
from tests.reference import kafka

NAMES = ("Java", *CLIENTS)
SETTINGS = {
    "Java": "request.timeout.ms=8000 metadata.max.age.ms=3000",
    "librdkafka": "topic.metadata.refresh.interval.ms=5000",
    "kafka-python": "request_timeout_ms=8000 metadata_max_age_ms=3000",
    "aiokafka": "request_timeout_ms=20000 metadata_max_age_ms=3000 enable_idempotence=1",
}
"""They shorten the wait for a machine that closes no connection."""


class Cost(NamedTuple):
    write_s: float
    """The longest time from when a record was due until it was acknowledged or had failed."""
    read_s: float
    """The same until the consumer had it, among the records that are stored."""
    failed: int
    lost_at_s: list[float]
    """For each record that was acknowledged and is not stored: when it was due, from the beginning of the fault."""
    repeated: int
    """The records that are stored more than once."""


class Load:
    """A producer and a consumer with their own topic. The group's coordinator is on the machine that fails."""

    def __init__(self, machines: Machines, victim: int, name: str, settings: str, stack: ExitStack) -> None:
        self._machines, self.topic = machines, f"load-{name}-{len(settings)}"
        create_topic(machines.client, self.topic, PARTITIONS, len(MACHINES))
        groups = (f"{self.topic}-{number}" for number in count())
        group = next(each for each in groups if machines.client.coordinator(each).host == machines.hosts[victim])
        arguments = [machines.bootstrap, self.topic, group, machines.ca, *settings.split()]
        if name == "Java":
            source = str(Path(__file__).with_name("Load.java"))
            command = kafka.java_command(kafka.libraries(), source, *arguments, heap="128m", tool=True)
        else:
            command = [sys.executable, "-m", "benchmarks.failures.lost_machine.client", name, *arguments]
        self._process = ManagedProcess(self.topic, command, machines.directory / f"{self.topic}.log")
        stack.callback(self._process.kill)

    def _events(self) -> dict[str, dict[int, int]]:
        """By event and value, the time of the first such line."""
        if not self._process.is_running:
            raise RuntimeError(f"{self.topic} has ended:\n{self._process.log_tail()}")
        events: dict[str, dict[int, int]] = defaultdict(dict)
        for line in self._process.log_file.read_text().split("\n")[:-1]:
            if len(words := line.split()) == 3 and words[1].isdecimal():
                events[words[0]].setdefault(int(words[1]), int(words[2]))
        return events

    def has_gone_on(self, since_ns: int) -> bool:
        """Whether the first records that were due since then have been written and read, also in each partition."""
        events = self._events()
        probes = sorted(each for each in events["due"] if each >= since_ns)
        is_whole = [each in events["acked"] and each in events["read"] for each in probes]
        has_arrived = any(all(is_whole[at : at + PARTITIONS]) for at in range(len(probes) - PARTITIONS))
        return has_arrived and all(
            it in events["acked"] or it in events["failed"] for it in events["due"] if it < since_ns
        )

    def cost(self, began_ns: int, ended_ns: int, now_ns: int) -> Cost:
        """Of the records that were due from a second before the fault until `ended_ns`."""
        events = self._events()
        stored = Counter(map(int, values_in(self._machines.client, self.topic, PARTITIONS, follows=False)))
        due = [each for each in events["due"] if began_ns - 10**9 <= each <= ended_ns]
        answered = events["failed"] | events["acked"]
        return Cost(
            max(answered.get(each, now_ns) - each for each in due) / 1e9,
            max(events["read"].get(each, now_ns) - each for each in due if each in stored) / 1e9,
            len(events["failed"].keys() & due),
            [(each - began_ns) / 1e9 for each in due if each in events["acked"] and each not in stored],
            sum(stored[each] > 1 for each in due),
        )
