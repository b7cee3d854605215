"""Consumer groups that stay connected for the whole run. Each topic is read by one of them."""

from __future__ import annotations

import contextlib
import threading
from collections import Counter
from collections.abc import Sequence
from typing import Any

from confluent_kafka import Consumer, Message, TopicPartition

from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest
from odradek.timer.polling import wait_until
from tests.campaign.checker import History, Place, Position
from tests.campaign.production.checks import Row
from tests.campaign.production.client_loop import ClientLoop
from tests.campaign.production.deployment import READER, Deployment
from tests.campaign.production.plan import PREFIX, Topic, digest, parse_id
from tests.support.cluster import CLOCK

# Long waits keep hundreds of consumers cheap.
_SETTINGS = {
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
    "isolation.level": "read_committed",
    "check.crcs": True,
    "fetch.wait.max.ms": 10_000,
    "fetch.min.bytes": 100_000,
    "fetch.error.backoff.ms": 2000,
    "heartbeat.interval.ms": 10_000,
    "reconnect.backoff.ms": 1000,
    "retry.backoff.ms": 1000,
    "statistics.interval.ms": 10_000,
}
_SILENT_POLLS = 60
MAX_DEADLOCKS = 3
"""In a run, and one in a group. librdkafka's deadlock is a rare race, so more point to a fault of the brokers."""


class _Member:
    """Commits only increasing offsets, one request at a time, so a committed offset can never decrease."""

    def __init__(self, settings: dict[str, Any], topics: Sequence[Topic], history: History) -> None:
        self.places = [place for topic in topics for place in topic.places]
        self.positions = dict.fromkeys(self.places, 0)
        self.committed = dict.fromkeys(self.places, 0)
        self._history = history
        self._settings = settings
        self._topics = [topic.name for topic in topics]
        self._subscribe()

    def _subscribe(self) -> None:
        self._committing = self._assigned = False
        self._silent_polls = 0
        self.consumer = Consumer(self._settings | {"on_commit": self._on_commit, "stats_cb": self._on_statistics})
        self.consumer.subscribe(self._topics, on_assign=self._on_assign, on_revoke=self._on_revoke)

    def poll(self) -> list[Message]:
        self._silent_polls += 1
        return self.consumer.consume(10_000, 0)

    @property
    def is_deadlocked(self) -> bool:
        """librdkafka's main thread emits statistics whatever the brokers do, so an outage never counts."""
        return self._silent_polls > _SILENT_POLLS

    def replace_consumer(self) -> None:
        self.start_closing()
        self._subscribe()

    def start_closing(self) -> threading.Thread:
        """The thread never ends if the consumer is deadlocked."""
        thread = threading.Thread(target=self.consumer.close, daemon=True)
        thread.start()
        return thread

    def commit(self) -> None:
        """Waits for an assignment: a commit during a rebalance is rejected, and librdkafka then joins again."""
        offsets = [TopicPartition(*place, at) for place, at in self.positions.items() if at > self.committed[place]]
        if offsets and self._assigned and not self._committing:
            self._committing = True
            self.consumer.commit(offsets=offsets, asynchronous=True)

    def _on_statistics(self, _: str) -> None:
        self._silent_polls = 0

    def _on_assign(self, *_: object) -> None:
        self._assigned = True

    def _on_revoke(self, *_: object) -> None:
        self._assigned = False

    def _on_commit(self, error: object, partitions: list[TopicPartition]) -> None:
        self._committing = False
        for each in partitions:
            if not error and not each.error:
                place = (each.topic, each.partition)
                self.committed[place] = each.offset
                self._history.commits.append(Position(CLOCK.monotonic_ns(), place, each.offset))


class Groups(ClientLoop):
    """One librdkafka consumer per group."""

    def __init__(self, deployment: Deployment, topics: Sequence[Topic], history: History, count: int) -> None:
        super().__init__(1.0)
        self.consumed: set[Row] = set()
        self.errors: Counter[str] = Counter()
        self._deadlocks: Counter[str] = Counter()
        self._deployment = deployment
        self._history = history
        settings = deployment.librdkafka_settings(READER) | _SETTINGS
        self._members: dict[str, _Member] = {}
        for number in range(count):
            group = f"{PREFIX}group-{number}"
            self._members[group] = _Member(settings | {"group.id": group}, topics[number::count], history)
        self._thread.start()

    def _step(self) -> None:
        for group, member in self._members.items():
            for message in member.poll():
                if error := message.error():
                    self.errors[error.name()] += 1
                    continue
                place, offset = (message.topic(), message.partition()), message.offset()
                writer, number = parse_id(dict(message.headers())["id"].decode())
                self.consumed.add(Row(place, offset, writer, number, message.key(), digest(message.value())))
                member.positions[place] = max(member.positions[place], offset + 1)
            member.commit()
            if member.is_deadlocked:
                self.errors["deadlocked"] += 1
                self._deadlocks[group] += 1
                member.replace_consumer()

    def excess_deadlocks(self) -> list[str]:
        """A problem, if more consumers were replaced than the limits allow."""
        is_rare = self._deadlocks.total() <= MAX_DEADLOCKS and max(self._deadlocks.values(), default=0) <= 1
        return [] if is_rare else [f"too many consumers stopped responding: {dict(self._deadlocks)}"]

    def behind(self, ends: dict[Place, int]) -> list[Place]:
        """Partitions whose group has not committed these offsets yet."""
        members = self._members.values()
        return [place for member in members for place, at in member.committed.items() if at < ends.get(place, 0)]

    def record_offsets(self) -> list[str]:
        """Add the coordinators' committed offsets to the history. Returns the groups that no broker served."""
        remaining = dict(self._members)
        for broker in self._deployment.cluster.running:
            with contextlib.closing(self._deployment.connect(broker)) as connection:
                for group in list(remaining):
                    at_ns = CLOCK.monotonic_ns()
                    response = connection.call(OffsetFetchRequest(group_id=group, topics=None), 5)
                    if response.error_code:
                        continue
                    offsets = dict.fromkeys(remaining.pop(group).places, 0)
                    for topic in response.topics:
                        offsets |= {(topic.name, p.partition_index): p.committed_offset for p in topic.partitions}
                    self._history.starts += [Position(at_ns, place, offset) for place, offset in offsets.items()]
        return list(remaining)

    def close(self) -> None:
        """A consumer that hangs while it closes is counted and abandoned."""
        self.stop()
        closing = [member.start_closing() for member in self._members.values()]
        self._members = {}
        wait_until(lambda: not any(thread.is_alive() for thread in closing), CLOCK, 60_000, 200)
        self.errors.update("did not close" for thread in closing if thread.is_alive())
