"""Interrupts the consumers of a topic in mid-stream, for chaos and for the rules that have an event.

A short test reads all its records with one fetch, and ends before the next heartbeat. So a delivery that is hit is cut
in half, and its topic is paused: fetches get no more of its records until the groups that read it have been rebalanced,
each at its next heartbeat. The leader and the coordinator may be different brokers, so a pause is part of the run. It
has the time when it began (`since`) and when it ends at the latest (`until`), and says of each of its `groups` whether
the rebalance has begun. It also has its `event`, the `partition` that was cut, the id of its `rule`, and, if chaos has
drawn it, its index in the run's `fired`.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from odradek.broker.coordinators.groups.classic.group import ClassicGroup
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.requests.context import BrokerContext
from odradek.dev.faults.chaos import ChaosFile, Run
from odradek.dev.faults.kinds import DELIVERIES, PAUSE
from odradek.dev.faults.moves import Handover, Moves
from odradek.dev.faults.relay import Later, serve_amended
from odradek.dev.faults.rules import DRAWN, Rule, RuleFile
from odradek.log.errors import LogError
from odradek.log.records.batch import CODEC_MASK, HEADER_SIZE, RecordBatch, peek, write_header
from odradek.log.records.record import iter_keys, reader_of
from odradek.network.protocol.api import ApiKey
from odradek.network.server.requests.request import Request

logger = logging.getLogger("dev.faults.streams")
OF_MEMBERS: Final = (ApiKey.SYNC_GROUP, ApiKey.HEARTBEAT, ApiKey.LEAVE_GROUP, ApiKey.CONSUMER_GROUP_HEARTBEAT)
_KINDS: Final = {each.rule.event: each for each in DELIVERIES.kinds if each}
_PROCESSING_MS: Final = 150
"""From a delivery to the rebalance, so that the application has seen the records."""
_PAUSE_MS: Final = 3_500
"""For the next heartbeat, and again for the rebalance. Classic consumers send one every three seconds by default."""
_HANDOVER_MS: Final = 12_000
"""After this time, a handover that has not ended is taken to be lost with its coordinator."""
_EMPTY_FETCH_MS: Final = 50
_MAGIC = 2


class Streams:
    """Interrupts fetches in mid-stream. Requests pass `serve` before `Moves.handle`. Thread-safe."""

    def __init__(self, rules: RuleFile, broker: BrokerContext, moves: Moves, later: Later) -> None:
        self._rules, self._broker, self._moves, self._later = rules, broker, moves, later
        self._file = ChaosFile(rules.directory)

    def note_groups(self) -> None:
        """Record the consumers that are already there. Call it at the start of a run or a rule."""
        found = {each.group_id: _readers(each) for each in self._broker.group_coordinator.owned.all_groups()}
        with self._file.changing() as run:
            for name, (topics, clients) in found.items():
                _note_group(run, name, topics, clients)

    def name_of(self, name: str, topic: Any) -> str:
        """The name of a request's topic, which may have only an id."""
        return name or self._broker.metadata_cache.topic_name(topic.topic_id) or ""

    def serve(self, request: Request) -> None:
        key, serve = request.header.api_key, self._moves.handle
        if key in OF_MEMBERS:
            self._on_member(key, request.message)
        if key == ApiKey.FETCH:
            deliver = partial(self._deliver, request.message, request.header.client_id)
            serve_amended(request, serve, deliver, self._later)
        elif key == ApiKey.CONSUMER_GROUP_HEARTBEAT:
            serve_amended(request, serve, partial(self._moves.hurry, request.message))
        else:
            serve(request)

    def _pauses(self, run: Run) -> dict[str, dict[str, Any]]:
        """The pauses of the run, without those whose rule has been removed."""
        ids = {DRAWN, *(each.id for each in self._rules.rules())} if run.pauses else ()
        return {topic: each for topic, each in run.pauses.items() if each["rule"] in ids}

    def _on_member(self, key: int, message: Any) -> None:
        name, now = message.group_id, self._broker.clock.wall_ms()
        leaves = key == ApiKey.LEAVE_GROUP or getattr(message, "member_epoch", 0) < 0
        topics, clients = _readers(None if leaves else self._broker.group_coordinator.owned.find(name))
        handover = None
        with self._file.changing() as run:
            _note_group(run, name, topics, clients)
            waiting = {topic: each for topic, each in self._pauses(run).items() if each["groups"].get(name) is False}
            if leaves or (key == ApiKey.SYNC_GROUP and waiting):  # it has been rebalanced for another reason
                _resume(run, name)
                return
            is_due = any(now >= each["since"] + _PROCESSING_MS for each in waiting.values())
            if name not in run.topics or not (is_due or now > run.handovers.get(name, now)):
                return
            run.handovers.pop(name, None)
            for topic, each in waiting.items():
                each["groups"][name], each["until"] = True, now + _PAUSE_MS
                if each["rule"] == DRAWN:
                    run.describe(each["fired"], _KINDS[each["event"]])
                if each["event"] == "handover":
                    handover = Handover(topic, each["partition"], partial(self._on_return, name))
                    run.handovers[name] = now + _HANDOVER_MS
        self._moves.start(name, partial(self._on_moved, name), handover)

    def _on_moved(self, group: str) -> None:
        with self._file.changing() as run:
            _resume(run, group)

    def _on_return(self, group: str) -> None:
        with self._file.changing() as run:
            run.handovers.pop(group, None)

    def _deliver(self, fetch: Any, client_id: str | None, response: Any) -> int:
        """Take records out of the response. Returns how long it must wait, or the client would spin."""
        if not _has_records(response):
            return 0
        offsets = {
            (self.name_of(topic.topic, topic), each.partition): each.fetch_offset
            for topic in fetch.topics
            for each in topic.partitions
        }
        for topic in response.responses:
            name, filled = self.name_of(topic.topic, topic), [each for each in topic.partitions if each.records]
            if filled and (cut := self._interrupt(name, filled, client_id)) is not None:
                with contextlib.suppress(LogError):  # the client will report the damage
                    cut.records = first_half(bytes(cut.records), offsets[name, cut.partition_index])
                _empty(each for each in filled if each is not cut)
        return 0 if _has_records(response) else _EMPTY_FETCH_MS

    def _interrupt(self, topic: str, filled: list[Any], client_id: str | None) -> Any | None:
        """Empty the partitions during a pause. If a pause begins, return the partition to cut."""
        now = self._broker.clock.wall_ms()
        with self._file.changing() as run:
            if run.spares(client_id):
                return None
            if (pause := self._pauses(run).get(topic)) and now < pause["until"]:
                _empty(filled)
                return None
            groups = [group for group, topics in run.topics.items() if topic in topics]
            if not groups or any(now < run.handovers.get(each, now) for each in groups):
                return None
        rule, fired = self._hit_rule(topic, filled, client_id), None  # it takes the lock of the run
        with self._file.changing() as run:
            if rule is None:
                if (kind := run.unless_spared(run.draw(DELIVERIES, topic))) is None:
                    return None
                rule, fired = kind.rule, run.note(DELIVERIES, PAUSE, topic, "Fetch", client_id)
            cut = next(each for each in filled if rule.partition in (None, each.partition_index))
            run.pauses[topic] = {
                "since": now,
                "until": now + _PAUSE_MS,
                "groups": {} if rule.event == "pause" else dict.fromkeys(groups, False),
                "event": rule.event,
                "partition": cut.partition_index,
                "rule": rule.id,
                "fired": fired,
            }
        return cut

    def _hit_rule(self, topic: str, filled: list[Any], client_id: str | None) -> Rule | None:
        for rule in self._rules.rules():
            if (
                rule.event
                and rule.is_active
                and rule.topic in (None, topic)
                and rule.partition in (None, *(each.partition_index for each in filled))
                and rule.client_id in (None, client_id)
                and rule.broker in (None, self._broker.broker_id)
                and self._rules.hit(rule.id)
            ):
                logger.info("fault %d (%s) hits a delivery of topic %s", rule.id, rule, topic)
                return rule
        return None


def first_half(records: bytes, fetch_offset: int) -> bytes:
    """About half of the offsets from `fetch_offset` on, and at least one. Old formats stay whole. Raises LogError.

    Thus even a short stream has a middle.
    """
    batches, position = [], 0
    while (head := peek(records, position)) is not None and position + head[1] <= len(records):
        if head[2] != _MAGIC:
            return records
        batches.append(RecordBatch(records, position))
        position += head[1]
    if not batches:
        return records
    first = max(fetch_offset, batches[0].base_offset)
    end = first + max(1, (batches[-1].next_offset - first) // 2)
    return b"".join(_below(each, end) for each in batches if each.base_offset < end)


def _below(batch: RecordBatch, end: int) -> bytes:
    """The batch without its offsets from `end` on. The consumer's next fetch gets it whole, and skips the others."""
    if batch.next_offset <= end or not (count := sum(offset < end for offset, _, _ in iter_keys(batch))):
        return bytes(batch.view)
    reader = reader_of(batch)
    for _ in range(count):
        reader.next()
    made = bytearray(HEADER_SIZE) + reader.source[: reader.record_end]
    write_header(
        made,
        0,
        base_offset=batch.base_offset,
        size=len(made),
        partition_leader_epoch=batch.partition_leader_epoch,
        attributes=batch.attributes & ~CODEC_MASK,
        last_offset_delta=end - 1 - batch.base_offset,
        base_timestamp=batch.base_timestamp,
        max_timestamp=batch.max_timestamp,
        producer_id=batch.producer_id,
        producer_epoch=batch.producer_epoch,
        base_sequence=batch.base_sequence,
        record_count=count,
    )
    return bytes(made)


def _note_group(run: Run, name: str, topics: list[str], clients: list[str]) -> None:
    """Record the topics that a group reads, so that chaos can interrupt it.

    A rebalance affects every member, so a group with a spared client is spared.
    """
    if topics and not any(map(run.spares, clients)):
        run.topics[name] = topics
    else:
        run.topics.pop(name, None)


def _resume(run: Run, group: str) -> None:
    for topic, each in list(run.pauses.items()):
        if each["groups"].pop(group, None) is not None and not each["groups"]:
            del run.pauses[topic]


def _has_records(response: Any) -> bool:
    return any(each.records for topic in response.responses for each in topic.partitions)


def _empty(partitions: Iterable[Any]) -> None:
    for each in partitions:
        each.records = b""


def _readers(group: object) -> tuple[list[str], list[str]]:
    """The topics that a group's members read, and the members' client ids."""
    if not isinstance(group, ClassicGroup | ConsumerGroup):
        return [], []
    with group.lock:
        topics = group.subscribed_topics() if isinstance(group, ConsumerGroup) else group.subscribed_topics
        return sorted(topics or ()) if group.members else [], [each.client_id for each in group.members.values()]
