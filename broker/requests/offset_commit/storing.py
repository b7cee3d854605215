"""The rules of OffsetCommit, for a group of requests: those for one partition of the offsets topic share an append.

Every request keeps its own batch, checks and errors.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache, partial
from itertools import chain
from threading import get_ident
from typing import Any, Final

from odradek.broker.coordinators.groups.group_offsets import OffsetAndMetadata
from odradek.broker.coordinators.groups.offsets.commits import Commit, Results
from odradek.broker.coordinators.groups.offsets.zookeeper import commit_to_zookeeper
from odradek.broker.coordinators.groups.presence import Sign
from odradek.broker.coordinators.groups.records.commit_series import SeriesOffsets
from odradek.broker.requests.checks.groups import commit_errors, require_group, require_static_members
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.offset_commit.decisions import Decision, Decisions
from odradek.broker.requests.offset_commit.responses import Reply, send, topic_result
from odradek.broker.requests.offset_commit.wire import FIRST_VERSION_WITH_TOPIC_IDS, ParsedCommit
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation
from odradek.log.config import MAX_INT64
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.uuids import ZERO_UUID

_READ: Final = Operation.READ
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor
_partition: Final = lru_cache(maxsize=16384)(TopicPartition)
"""A group's dictionaries find the same object without comparing its fields."""


class Commits:
    """One thread calls `add` or `repeat` for each request, then `store`, then `respond`.

    Results that this thread gets before `respond` wait for it, so that their responses are sent together and without a
    group's lock. Any other result is sent at once.
    """

    __slots__ = ("_broker", "_by_partition", "_decisions", "_now_ms", "_ready", "_snapshot", "_thread", "waiting")

    def __init__(self, broker: BrokerContext, decisions: Decisions | None = None) -> None:
        self._broker = broker
        self._decisions = decisions
        self._snapshot = (decisions or broker.metadata_cache).snapshot
        self._now_ms = broker.clock.wall_ms()
        self._thread: int | None = get_ident()
        self._by_partition: dict[int, list[Commit]] = {}
        self._ready: list[tuple[Call[Any], Reply, Results]] = []
        self.waiting: dict[Call[Any], tuple[int, Reply]] = {}
        """The requests without a result, each with its partition of the offsets topic."""

    def add(self, call: Call[Any], parsed: ParsedCommit, partition: int) -> None:
        """Check a request whose group `partition` keeps. Raises ApiError if it is refused as a whole.

        Version 0 is stored here, and waits for ZooKeeper.
        """
        committer, retention_ms, topics, encoded, _, _ = parsed
        require_group(call, _READ, committer.group_id)
        if departures := self._broker.group_coordinator.departures:
            departures.note(Sign.OTHER, call.connection, committer.group_id, committer.member_id)
        require_static_members(call, committer.group_instance_id)
        now, version, snapshot = self._now_ms, call.header.api_version, self._snapshot
        # For ever is often the largest number; Kafka's sum overflows then.
        expiry = None if retention_ms == -1 else min(now + retention_ms, MAX_INT64)
        offsets: dict[TopicPartition, OffsetAndMetadata] = {}
        refused: Results = {}
        unknown = []
        for topic, indexes, numbers, epochs, metadata, timestamps in topics:
            name = snapshot.topic_names.get(topic) if version >= FIRST_VERSION_WITH_TOPIC_IDS else topic
            if name is None:
                unknown.append(topic_result("", topic, [(index, ErrorCode.UNKNOWN_TOPIC_ID) for index in indexes]))
                continue
            errors, topic_id = commit_errors(call, name, indexes, snapshot), snapshot.topic_ids.get(name, ZERO_UUID)
            for index, offset, epoch, text, timestamp in zip(indexes, numbers, epochs, metadata, timestamps):  # noqa: B905
                if index in errors:
                    refused[TopicPartition(name, index)] = errors[index]
                else:
                    offsets[_partition(name, index)] = _new(
                        OffsetAndMetadata,
                        (offset, epoch, text, now if timestamp == -1 else timestamp, expiry, topic_id),
                    )
        reply = None if refused or unknown else encoded, refused, unknown
        if not offsets:
            self._ready.append((call, reply, {}))
        elif version == 0:
            limit = self._broker.config.get_int("offset.metadata.max.bytes")
            self._ready.append((call, reply, commit_to_zookeeper(self._broker.zk, committer.group_id, offsets, limit)))
        else:
            self.waiting[call] = partition, reply
            self._by_partition.setdefault(partition, []).append((committer, offsets, partial(self._on_results, call)))
            is_plain = encoded and not (refused or unknown) and expiry is None
            if is_plain and self._decisions is not None and self._decisions.wants(call.connection):
                self._decisions.keep(call.connection, Decision(call.raw, parsed, partition, offsets, reply))

    def repeat(self, call: Call[Any], decision: Decision, numbers: Sequence[int]) -> None:
        """`add` for an authorized request that differs from the decided one only in the `numbers` of its offsets."""
        decision.repeats += 1
        if departures := self._broker.group_coordinator.departures:
            departures.note(Sign.OTHER, call.connection, decision.committer.group_id, decision.committer.member_id)
        self.waiting[call] = decision.partition, decision.reply
        commit = (
            decision.committer,
            SeriesOffsets(decision.series, numbers, self._now_ms),
            partial(self._on_results, call),
        )
        self._by_partition.setdefault(decision.partition, []).append(commit)

    def store(self) -> None:
        """Hand the commits to the coordinator. An exception fails the requests for its partition."""
        commit_group = self._broker.group_coordinator.offsets.commit_group
        by_partition, self._by_partition = self._by_partition, {}  # the callbacks in it refer to this object
        for partition, commits in by_partition.items():
            try:
                commit_group(commits, partition)
            except Exception as error:
                for call, (number, _) in self.waiting.copy().items():
                    if number == partition and self.waiting.pop(call, None) is not None:
                        fail_request(call.raw, self._broker, error)
        if self._broker.metadata_cache.snapshot is not self._snapshot:
            for committer, offsets, _ in chain.from_iterable(by_partition.values()):
                self._broker.group_coordinator.removal.remove_if_deleted(committer.group_id, offsets)

    def respond(self) -> None:
        """Send the responses that are ready."""
        self._thread = None
        ready = self._ready
        self._ready = []
        send(self._broker, self._snapshot, ready)

    def _on_results(self, call: Call[Any], results: Results) -> None:
        entry = self.waiting.pop(call, None)
        if entry is None:
            return
        _, reply = entry
        if self._thread == get_ident():
            self._ready.append((call, reply, results))
        else:
            send(self._broker, self._snapshot, [(call, reply, results)])
