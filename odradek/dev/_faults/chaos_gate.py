"""Chaos in one broker: it draws faults for the requests that it sees, and rebalances groups in mid-stream.

A short test reads all its records with one fetch, and ends before the next heartbeat. So a drawn delivery is cut in
half, and its topic is paused: fetches get no more of its records until the groups that read it have been rebalanced,
each at its next heartbeat. The leader and the coordinator may be different brokers, so a pause is part of the run. It
has the time when it began (`since`) and when it ends at the latest (`until`), and says of each of its `groups` whether
the rebalance has begun.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterable
from functools import partial
from typing import Any, Final

from odradek.broker.groups.classic.group import ClassicGroup
from odradek.broker.groups.consumer.group import ConsumerGroup
from odradek.broker.requests.context import BrokerContext
from odradek.dev._faults import kinds
from odradek.dev._faults.chaos import ChaosFile, Run
from odradek.dev._faults.deliveries import first_half
from odradek.dev._faults.moves import HURRIED_HEARTBEAT_MS, Moves
from odradek.dev._faults.relay import Later, serve_amended
from odradek.dev._faults.rules import Rule
from odradek.log.errors import LogError
from odradek.log.records.batch import HEADER_SIZE, MAGIC_OFFSET, RecordBatch
from odradek.network.protocol.api import ApiKey
from odradek.network.server.request import Request

logger = logging.getLogger("dev.faults")

_FAMILIES: Final[dict[int, kinds.Family]] = {
    ApiKey.PRODUCE: kinds.WRITES,
    ApiKey.FETCH: kinds.FETCHES,
    ApiKey.JOIN_GROUP: kinds.JOINS,
    ApiKey.CONSUMER_GROUP_HEARTBEAT: kinds.JOINS,
    ApiKey.SHARE_GROUP_HEARTBEAT: kinds.JOINS,
    ApiKey.OFFSET_COMMIT: kinds.COMMITS,
    ApiKey.TXN_OFFSET_COMMIT: kinds.TRANSACTIONAL_COMMITS,
    ApiKey.END_TXN: kinds.TRANSACTIONS,
    ApiKey.SHARE_ACKNOWLEDGE: kinds.ACKNOWLEDGEMENTS,
}
_OF_MEMBERS: Final = (ApiKey.SYNC_GROUP, ApiKey.HEARTBEAT, ApiKey.LEAVE_GROUP, ApiKey.CONSUMER_GROUP_HEARTBEAT)
APIS: Final = frozenset({*_FAMILIES, *_OF_MEMBERS})
_PROCESSING_MS: Final = 150
"""From a delivery to the rebalance, so that the application has seen the records."""
_PAUSE_MS: Final = 3_500
"""For the next heartbeat, and again for the rebalance. Classic consumers send one every three seconds by default."""
_EMPTY_FETCH_MS: Final = 50


class ChaosGate:
    """For the requests of clients whose API is one of `APIS`. Thread-safe."""

    def __init__(self, file: ChaosFile, broker: BrokerContext, moves: Moves, later: Later) -> None:
        self._file, self._broker, self._moves, self._later = file, broker, moves, later

    def note_groups(self) -> None:
        """At the start of a run, for the consumers that fixtures have started."""
        topics = {each.group_id: _topics_of(each) for each in self._broker.group_coordinator.owned.all_groups()}
        with self._file.changing() as run:
            if run is not None:
                run.topics |= {name: each for name, each in topics.items() if each}

    def draw(self, request: Request, message: Any) -> Rule | None:
        """The fault of a request, which counts as fired."""
        key = request.header.api_key
        if key not in _FAMILIES or not (subject := self._subject(request, message)):
            return None
        with self._file.changing() as run:
            if run is None or (kind := run.draw(_FAMILIES[key], subject)) is None:
                return None
            if key == ApiKey.PRODUCE and (sequences := _sequences(message)):
                kind = kinds.for_idempotent_producer(
                    kind, is_first_batch=0 in sequences, is_transactional=bool(message.transactional_id)
                )
            elif not getattr(message, "member_id", None):
                kind = kinds.for_non_member(kind)
            if kind is None:
                return None
            _note(run, kind, subject)
        return kinds.rule_for(kind, request.spec.name)

    def _subject(self, request: Request, message: Any) -> str | None:
        """None for a request that is never hit."""
        match request.header.api_key:
            case ApiKey.PRODUCE:
                return next((self._name(each.name, each) for each in message.topic_data), None)
            case ApiKey.FETCH:
                return (request.header.client_id or "without id") if message.topics else None
            case ApiKey.END_TXN:
                return str(message.transactional_id)
            case ApiKey.CONSUMER_GROUP_HEARTBEAT | ApiKey.SHARE_GROUP_HEARTBEAT if message.member_epoch:
                return None
            case _:
                return str(message.group_id)

    def _name(self, name: str, topic: Any) -> str:
        return name or self._broker.metadata_cache.topic_name(topic.topic_id) or ""

    def serve(self, request: Request) -> None:
        key, serve = request.header.api_key, self._moves.handle
        if key in _OF_MEMBERS:
            self._on_member(key, request.message)
        if key == ApiKey.FETCH:
            serve_amended(request, serve, partial(self._deliver, request.message), self._later)
        elif key == ApiKey.CONSUMER_GROUP_HEARTBEAT:
            serve_amended(request, serve, _hurry)
        else:
            serve(request)

    def _on_member(self, key: int, message: Any) -> None:
        name, now = message.group_id, self._broker.clock.wall_ms()
        leaves = key == ApiKey.LEAVE_GROUP or getattr(message, "member_epoch", 0) < 0
        topics = [] if leaves else _topics_of(self._broker.group_coordinator.owned.find(name))
        with self._file.changing() as run:
            if run is None:
                return
            run.topics[name] = topics
            waiting = [each for each in run.pauses.values() if each["groups"].get(name) is False]
            if leaves or (key == ApiKey.SYNC_GROUP and waiting):  # it has been rebalanced for another reason
                _resume(run, name)
                return
            if not topics or not any(now >= each["since"] + _PROCESSING_MS for each in waiting):
                return
            for each in waiting:
                each["groups"][name], each["until"] = True, now + _PAUSE_MS
            _note(run, kinds.REBALANCE, name)
        self._moves.start(name, partial(self._on_moved, name))

    def _on_moved(self, group: str) -> None:
        with self._file.changing() as run:
            if run is not None:
                _resume(run, group)

    def _deliver(self, fetch: Any, response: Any) -> int:
        """Take records out of the response. Returns how long it must wait, or the client would spin."""
        if not any(each.records for topic in response.responses for each in topic.partitions):
            return 0
        offsets = {
            (self._name(topic.topic, topic), each.partition): each.fetch_offset
            for topic in fetch.topics
            for each in topic.partitions
        }
        now = self._broker.clock.wall_ms()
        with self._file.changing() as run:
            for topic in response.responses if run is not None else ():
                assert run is not None
                name, filled = self._name(topic.topic, topic), [each for each in topic.partitions if each.records]
                groups = [group for group, topics in run.topics.items() if name in topics]
                if name in run.pauses and now < run.pauses[name]["until"]:
                    _empty(filled)
                elif filled and groups and run.draw(kinds.DELIVERIES, name) is not None:
                    run.pauses[name] = {"since": now, "until": now + _PAUSE_MS, "groups": dict.fromkeys(groups, False)}
                    _note(run, kinds.PAUSE, name)
                    kept = filled[0]
                    with contextlib.suppress(LogError):  # the client will report the damage
                        kept.records = first_half(bytes(kept.records), offsets[name, kept.partition_index])
                    _empty(filled[1:])
        is_empty = not any(each.records for topic in response.responses for each in topic.partitions)
        return _EMPTY_FETCH_MS if is_empty else 0


def _note(run: Run, kind: kinds.Kind, subject: str) -> None:
    run.note(kind, subject)
    logger.info("chaos: %s", kind.event.format(subject))


def _resume(run: Run, group: str) -> None:
    for each in run.pauses.values():
        each["groups"].pop(group, None)
    run.pauses = {topic: each for topic, each in run.pauses.items() if each["groups"]}


def _empty(partitions: Iterable[Any]) -> None:
    for each in partitions:
        each.records = b""


def _hurry(response: Any) -> None:
    response.heartbeat_interval_ms = min(response.heartbeat_interval_ms, HURRIED_HEARTBEAT_MS)


def _topics_of(group: object) -> list[str]:
    if not isinstance(group, ClassicGroup | ConsumerGroup):
        return []
    with group.lock:
        topics = group.subscribed_topics() if isinstance(group, ConsumerGroup) else group.subscribed_topics
        return sorted(topics or ()) if group.members else []


def _sequences(produce: Any) -> list[int]:
    """The first sequence number for each partition; none unless the producer is idempotent."""
    sent = [each.records or b"" for topic in produce.topic_data for each in topic.partition_data]
    batches = [RecordBatch(each) for each in sent if len(each) >= HEADER_SIZE and each[MAGIC_OFFSET] >= 2]
    return [each.base_sequence for each in batches if each.has_producer_id]
