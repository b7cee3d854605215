"""What a consumer repeats from one OffsetCommit request to the next: everything but the offsets.

The broker does not use this view of `broker.requests._offset_commit.wire`; it remains for programs that import it.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.broker.api.offset_commit import uniform_result
from odradek.broker.requests._offset_commit.wire import (
    FIRST_VERSION_WITH_TOPIC_IDS,
    ParsedCommit,
    from_message,
    parse_commit,
)
from odradek.broker.requests.group_checks import partitions_of
from odradek.broker.requests.topic_ids import fill_in_names
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.header import encode_response
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from odradek.network.server.request import Request


class CommitShape:
    """A request without its offsets. It holds as long as the topics have the ids in `topic_ids`.

    `topic_ids` are (name, id), and empty for the versions that name their topics. `partitions` are (partition,
    leader epoch, metadata) in the order of the offsets. The response to a successful commit is
    `response_size`, the correlation id and `response_body`.
    """

    def __init__(self, request: Request, message: OffsetCommitRequest) -> None:
        version = request.header.api_version
        parsed = from_message(message, version)
        self._constants = version, _without_offsets(parsed)
        self.committer = parsed.committer
        has_ids = version >= FIRST_VERSION_WITH_TOPIC_IDS
        self.topic_ids = tuple((topic.name, topic.topic_id) for topic in message.topics) if has_ids else ()
        self.partitions = [
            (tp, each.committed_leader_epoch, each.committed_metadata or "")
            for tp, each in partitions_of(message.topics)
        ]
        topics = [uniform_result(topic, ErrorCode.NONE) for topic in message.topics]
        frame = encode_response(request.header, OffsetCommitResponse(topics=topics))
        self.response_size, self.response_body = frame[:4], frame[8:]
        self.error_codes = (0,) * len(self.partitions)

    @classmethod
    def of(cls, request: Request, topic_names: Mapping[bytes, str] | None = None) -> CommitShape | None:
        """None for a request that is malformed or unusual: old, empty, with a retention time, with repetitions or with
        a topic id that is not in `topic_names`."""
        version = request.header.api_version
        try:
            message = request.message
        except ProtocolError:
            return None
        topics = message.topics
        if version < 2 or message.retention_time_ms != -1 or not all(topic.partitions for topic in topics):
            return None
        if version >= FIRST_VERSION_WITH_TOPIC_IDS and fill_in_names(topics, topic_names or {})[1]:
            return None
        shape = cls(request, message)
        is_regular = len({tp for tp, _, _ in shape.partitions}) == len(shape.partitions) > 0
        return shape if is_regular and len({topic.name for topic in topics}) == len(topics) else None

    def offsets_in(self, request: Request) -> tuple[int, ...] | None:
        """None if the request differs in more than its offsets."""
        try:
            parsed = parse_commit(request)
        except ProtocolError:
            return None
        if (request.header.api_version, _without_offsets(parsed)) != self._constants:
            return None
        return tuple(offset for topic in parsed.topics for offset in topic[2])


def _without_offsets(parsed: ParsedCommit) -> object:
    committer, retention_ms, topics, *_ = parsed
    rows = [(name, *zip(indexes, *rest, strict=False)) for name, indexes, _, *rest in topics]
    return committer, retention_ms, rows
