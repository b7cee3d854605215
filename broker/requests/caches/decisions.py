"""What was decided about a connection's last commit, kept for the next one, which mostly has only other offsets.

A decision holds what follows from the request's bytes, the metadata and the number of partitions of the offsets topic.
Nothing about the sender is kept: every commit is authorized, and checked against its group under the group's lock.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.coordinators.groups.group_offsets import Committer
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager
from odradek.broker.coordinators.groups.offsets.commits import Offsets
from odradek.broker.coordinators.groups.records.commit_series import CommitSeries, layout_of
from odradek.broker.security.authorization import Authorizer, Operation, ResourceType
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest
from odradek.network.server.connections.connection_info import ConnectionInfo
from odradek.network.server.requests.request import Request

MAX_KEPT_BYTES: Final = 16 << 20
"""Of all decisions, by an estimate. No further one is kept."""
_MAX_OFFERED_BYTES: Final = 32 * MAX_KEPT_BYTES
"""With those that were not kept. Then all are forgotten, so that closed connections give way."""
_DECISION_BYTES, _OFFSET_BYTES = 1500, 600
_REPEATS_THAT_PAY: Final = 8
"""Making a decision costs about what so many repeated commits save."""
_WITHOUT_TIMESTAMPS_VERSION: Final = 2


class Decision:
    """An admitted commit without its offsets. `partition` is that of the offsets topic.

    `repeats` counts the repeated commits in a row, and `misses` the connection's other commits since a row that paid.
    """

    __slots__ = (
        "_constants",
        "_size",
        "_unpack",
        "_version",
        "committer",
        "cost",
        "misses",
        "partition",
        "repeats",
        "series",
        "success",
    )

    def __init__(
        self, request: Request, row: tuple[Any, ...], committer: Committer, partition: int, offsets: Offsets
    ) -> None:
        self.committer, self.partition = committer, partition
        self.misses = self.repeats = 0
        self.series = CommitSeries(offsets)
        self.success: tuple[bytes, tuple[int, ...]] | None = None
        """The frame and the error codes of a response without errors, once one was made."""
        self._version = request.header.api_version
        zeros, ones = (OffsetCommitRequest.encode_rows[self._version](_with_offsets(row, each)) for each in (0, -1))
        layout = layout_of(zeros, ones)
        self._size, self._unpack, self._constants = layout.size, layout.unpack_from, layout.unpack(zeros)[::2]
        # Each record repeats the group id and its topic's name.
        names = len(committer.group_id.encode()) + max(map(len, self.series.topics))
        self.cost = _DECISION_BYTES + 4 * request.size + len(offsets) * (_OFFSET_BYTES + names)

    def offsets_in(self, request: Request) -> Sequence[int] | None:
        """The offsets in a request that repeats this commit; None if it differs in more than its offsets."""
        if request.size - request.body_offset != self._size or request.header.api_version != self._version:
            return None
        fields = self._unpack(request.frame, request.body_offset)
        return fields[1::2] if fields[::2] == self._constants else None


def _with_offsets(row: tuple[Any, ...], offset: int) -> tuple[Any, ...]:
    *fields, topics = row
    return *fields, [(name, id_, [(index, offset, *rest) for index, _, *rest in rows]) for name, id_, rows in topics]


class Decisions:
    """The decisions for one state of the metadata. Lock-free: a connection starts one request at a time, and threads
    that add at once may miscount until all is forgotten."""

    __slots__ = ("_cache", "_cost", "_owned", "by_connection", "partitions", "snapshot")

    def __init__(self, cache: MetadataCache, owned: GroupMetadataManager) -> None:
        self._cache, self._owned = cache, owned
        self._cost = 0
        self.snapshot = cache.snapshot
        self.partitions = owned.partitions
        self.by_connection: dict[ConnectionInfo, Decision] = {}

    def current(self) -> Decisions:
        """These decisions, or none if anything that they rest on has changed."""
        if (
            self.snapshot is self._cache.snapshot
            and self.partitions == self._owned.partitions
            and self._cost <= _MAX_OFFERED_BYTES
        ):
            return self
        return Decisions(self._cache, self._owned)

    def is_allowed(self, authorizer: Authorizer, request: Request, decision: Decision) -> bool:
        """Whether the sender may still read the decision's group and topics.

        A denial ends the decision: the full checks that follow log it as well.
        """
        connection = request.connection
        connection.api_key = request.header.api_key
        may_read = partial(authorizer.authorize, connection, Operation.READ)
        if may_read(ResourceType.GROUP, decision.committer.group_id) and all(
            may_read(ResourceType.TOPIC, topic) for topic in decision.series.topics
        ):
            return True
        self.by_connection.pop(connection, None)
        return False

    def offer(
        self, request: Request, row: tuple[Any, ...], committer: Committer, partition: int, offsets: Offsets
    ) -> None:
        """Keep a checked commit if each of its partitions was accepted once."""
        *_, retention_ms, topics = row
        if (
            request.header.api_version >= _WITHOUT_TIMESTAMPS_VERSION
            and retention_ms == -1
            and self.wants(request.connection)
            and all(rows for _, _, rows in topics)
            and 0 < len(offsets) == sum(len(rows) for _, _, rows in topics)
        ):
            self.keep(request.connection, Decision(request, row, committer, partition, offsets))

    def wants(self, connection: ConnectionInfo) -> bool:
        """Count a commit that repeats nothing. Of a connection that often sends such, few are worth a decision."""
        if self._cost > MAX_KEPT_BYTES:
            self._cost += _DECISION_BYTES
            return False
        if (last := self.by_connection.get(connection)) is None:
            return True
        last.misses = 1 if last.repeats >= _REPEATS_THAT_PAY else last.misses + 1
        last.repeats = 0
        return last.misses <= 2 or last.misses % 16 == 0

    def keep(self, connection: ConnectionInfo, decision: Decision) -> None:
        last = self.by_connection.pop(connection, None)
        decision.misses = 0 if last is None else last.misses
        self._cost += decision.cost - (0 if last is None else last.cost)
        if self._cost <= MAX_KEPT_BYTES:
            self.by_connection[connection] = decision
