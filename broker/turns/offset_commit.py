"""A turn's OffsetCommit requests: those for one partition of the offsets topic share an append.

Every request keeps its own batch, checks and error. A connection's requests are recognized by their shape; those
without one, and all on a broker with a request quota, are declined and go to `broker.api.offset_commit`.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from odradek.broker.api.offset_commit import response_of
from odradek.broker.groups.offsets.commits import Commit, Offsets, Results
from odradek.broker.groups.offsets.group_offsets import OffsetAndMetadata
from odradek.broker.internal_topic_names import OFFSETS_TOPIC
from odradek.broker.requests.context import BrokerContext
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.broker.turns.calls import call_of, is_served, note_waiting
from odradek.broker.turns.commit_shapes import CommitShape
from odradek.log.config import MAX_INT64
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.server.request import Request

MAX_COMMIT_BYTES: Final = 1 << 12
"""Of a request that a processor runs itself: about a hundred offsets."""

_OFFSET_COMMIT: Final = int(ApiKey.OFFSET_COMMIT)
_new: Final = tuple.__new__  # a third of the time of a named tuple's constructor


class OffsetCommitGroups:
    """`handle` is the group handler of OffsetCommit, for a broker that does not compress offsets."""

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker

    def handle(self, requests: list[Request]) -> list[Request]:
        broker = self._broker
        if broker.quotas.request.is_active:
            return requests
        now_ms, partition_of = broker.clock.wall_ms(), broker.group_coordinator.owned.partition_of
        snapshot = broker.metadata_cache.snapshot
        known, ids, checks = snapshot.topics, snapshot.topic_ids, not broker.authorizer.allows_everything
        groups: dict[int, list[Commit]] = {}
        declined, taken = [], []
        for request in requests:
            shape: CommitShape | None = request.connection.repeated.get(_OFFSET_COMMIT)
            numbers = None
            if shape is not None:
                numbers = shape.offsets_in(request)
                for name, topic_id in shape.topic_ids:
                    if ids.get(name) != topic_id:  # deleted, and perhaps created again
                        numbers = None
            if numbers is None:
                shape, numbers = self._learn(request, snapshot.topic_names)
            if shape is None or numbers is None:
                declined.append(request)
                continue
            partition = partition_of(shape.committer[0])
            group = groups.get(partition)
            if group is None and (group := self._new_group(groups, partition)) is None:
                declined.append(request)
                continue
            taken.append(request)
            refused = self._unauthorized(request, shape) if checks else {}
            offsets: Offsets = {}
            for (tp, leader_epoch, metadata), offset in zip(shape.partitions, numbers):  # noqa: B905  (equally long)
                if tp[1] not in known.get(tp[0], ()):
                    refused.setdefault(tp, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
                elif not refused or tp not in refused:
                    offsets[tp] = _new(OffsetAndMetadata, (offset, leader_epoch, metadata, now_ms, None))
            if offsets:
                group.append((shape.committer, offsets, partial(self._respond, request, shape, refused)))
            else:
                self._respond(request, shape, refused, {})
        for group in groups.values():
            broker.group_coordinator.offsets.commit_group(group)
        if taken:
            note_waiting(taken)
        if broker.action_queue.actions:
            broker.action_queue.run()
        return declined

    def _learn(self, request: Request, names: Mapping[bytes, str]) -> tuple[CommitShape | None, tuple[int, ...] | None]:
        if request.size > MAX_COMMIT_BYTES or not is_served(request, self._broker):
            return None, None
        shape = CommitShape.of(request, names)
        if shape is None:
            return None, None
        if shape.committer.group_instance_id is not None and not self._broker.config.version.at_least("2.3-IV0"):
            return None, None
        request.connection.repeated[_OFFSET_COMMIT] = shape
        return shape, shape.offsets_in(request)

    def _new_group(self, groups: dict[int, list[Commit]], partition: int) -> list[Commit] | None:
        """None if the partition is not here, or if an append to it may take long."""
        log = self._broker.replica_manager.partitions.log_of(OFFSETS_TOPIC, partition)
        if log is None or log.local.config.flush_messages != MAX_INT64 or not log.local.config.keeps_own_batches:
            return None
        group = groups[partition] = []
        return group

    def _unauthorized(self, request: Request, shape: CommitShape) -> Results:
        connection, authorize = request.connection, self._broker.authorizer.authorize
        connection.api_key = request.header.api_key
        partitions = [tp for tp, _, _ in shape.partitions]
        if not authorize(connection, Operation.READ, ResourceType.GROUP, shape.committer.group_id):
            return dict.fromkeys(partitions, ErrorCode.GROUP_AUTHORIZATION_FAILED)
        topics = dict.fromkeys(tp.topic for tp in partitions)
        denied = {topic for topic in topics if not authorize(connection, Operation.READ, ResourceType.TOPIC, topic)}
        return {tp: ErrorCode.TOPIC_AUTHORIZATION_FAILED for tp in partitions if tp.topic in denied}

    def _respond(self, request: Request, shape: CommitShape, refused: Results, results: Results) -> None:
        if refused or any(results.values()):
            call_of(request, self._broker).respond(response_of({**refused, **results}, dict(shape.topic_ids)))
            return
        frame = shape.response_size + request.header.correlation_id.to_bytes(4, signed=True) + shape.response_body
        request.responder.respond_group([request], [frame], shape.error_codes)
