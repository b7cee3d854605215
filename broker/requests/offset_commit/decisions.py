"""What was decided about a connection's last commit, kept for the next one, which mostly has only other offsets.

A decision holds what follows from the request's bytes, the metadata and the number of partitions of the offsets topic.
Nothing about the sender is kept: every commit is authorized, and checked against its group under the group's lock.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

from odradek.broker.coordinators.groups.offsets.commits import Offsets
from odradek.broker.coordinators.groups.records.commit_series import CommitSeries
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.offset_commit.responses import Reply
from odradek.broker.requests.offset_commit.wire import ParsedCommit, layout_of
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.server.requests.connection_info import ConnectionInfo
from odradek.network.server.requests.request import Request

MAX_KEPT_BYTES: Final = 16 << 20
"""Of all decisions, by an estimate. No further one is kept."""
_MAX_OFFERED_BYTES: Final = 32 * MAX_KEPT_BYTES
"""With those that were not kept. Then all are forgotten, so that closed connections give way."""
_DECISION_BYTES, _OFFSET_BYTES = 1500, 600
_REPEATS_THAT_PAY: Final = 8
"""Making a decision costs about what so many repeated commits save."""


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
        "reply",
        "series",
    )

    def __init__(self, request: Request, parsed: ParsedCommit, partition: int, offsets: Offsets, reply: Reply) -> None:
        self.committer, self.partition, self.reply = parsed.committer, partition, reply
        self.misses = self.repeats = 0
        self.series = CommitSeries(offsets)
        self._size, self._version = request.size, request.header.api_version
        self._unpack = layout_of(parsed, request.body_offset).unpack
        self._constants = self._unpack(parsed.frame)[::2]
        # Each record repeats the group id and its topic's name.
        names = len(parsed.committer.group_id.encode()) + max(map(len, self.series.topics))
        self.cost = _DECISION_BYTES + 4 * request.size + len(offsets) * (_OFFSET_BYTES + names)

    def offsets_in(self, request: Request) -> Sequence[int] | None:
        """None if the request differs in more than its offsets."""
        if request.size != self._size or request.header.api_version != self._version:
            return None
        fields = self._unpack(request.frame)
        return fields[1::2] if fields[::2] == self._constants else None


class Decisions:
    """The decisions for one state of the metadata. Lock-free: a connection starts one request at a time, and threads
    that add at once may miscount until all is forgotten."""

    __slots__ = ("_broker", "_cost", "by_connection", "partitions", "snapshot")

    def __init__(self, broker: BrokerContext) -> None:
        self._broker = broker
        self._cost = 0
        self.snapshot = broker.metadata_cache.snapshot
        self.partitions = broker.group_coordinator.owned.partitions
        self.by_connection: dict[ConnectionInfo, Decision] = {}

    def current(self) -> Decisions:
        """These decisions, or none if anything that they rest on has changed."""
        broker = self._broker
        if (
            self.snapshot is broker.metadata_cache.snapshot
            and self.partitions == broker.group_coordinator.owned.partitions
            and self._cost <= _MAX_OFFERED_BYTES
        ):
            return self
        return Decisions(broker)

    def is_allowed(self, request: Request, decision: Decision) -> bool:
        """A denial ends the decision: the full checks that follow log it as well."""
        connection = request.connection
        connection.api_key = request.header.api_key
        may_read = partial(self._broker.authorizer.authorize, connection, Operation.READ)
        if may_read(ResourceType.GROUP, decision.committer.group_id) and all(
            may_read(ResourceType.TOPIC, topic) for topic in decision.series.topics
        ):
            return True
        self.by_connection.pop(connection, None)
        return False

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
