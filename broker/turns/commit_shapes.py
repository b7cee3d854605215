"""What a consumer repeats from one OffsetCommit request to the next: everything but the offsets."""

from __future__ import annotations

from collections.abc import Mapping
from struct import Struct
from typing import Final

from odradek.broker.api.offset_commit import FIRST_VERSION_WITH_TOPIC_IDS, uniform_result
from odradek.broker.groups.offsets.committer import Committer
from odradek.broker.requests.group_checks import partitions_of
from odradek.broker.requests.topic_ids import fill_in_names
from odradek.network.protocol.errors import ErrorCode, ProtocolError
from odradek.network.protocol.header import encode_response
from odradek.network.protocol.messages.offset_commit import OffsetCommitRequest, OffsetCommitResponse
from odradek.network.server.request import Request

_FIRST_VERSION: Final = 2
_MARKER: Final = 0x7FFBFAF9F8F7F6F5  # as bytes it is not UTF-8, so no string contains it


class CommitShape:
    """A request's constant bytes and their meaning. It holds as long as the topics have the ids in `topic_ids`.

    `topic_ids` are (name, id), and empty for the versions that name their topics. `partitions` are (partition,
    leader epoch, metadata) in the order of the offsets. The response to a successful commit is
    `response_size`, the correlation id and `response_body`.
    """

    __slots__ = (
        "_constants",
        "_layout",
        "_version",
        "committer",
        "error_codes",
        "partitions",
        "response_body",
        "response_size",
        "topic_ids",
    )

    def __init__(self, request: Request, message: OffsetCommitRequest) -> None:
        """Overwrites the offsets in `message`."""
        version = self._version = request.header.api_version
        self.committer = Committer(
            message.group_id, message.member_id, message.group_instance_id, message.generation_id_or_member_epoch,
            knows_epochs=version >= 9,
        )  # fmt: skip
        has_ids = version >= FIRST_VERSION_WITH_TOPIC_IDS
        self.topic_ids = tuple((topic.name, topic.topic_id) for topic in message.topics) if has_ids else ()
        self.partitions = []
        for tp, partition in partitions_of(message.topics):
            self.partitions.append((tp, partition.committed_leader_epoch, partition.committed_metadata or ""))
            partition.committed_offset = _MARKER
        self._constants = tuple(message.encode(version).split(_MARKER.to_bytes(8)))
        self._layout = Struct(">" + "q".join(f"{len(constant)}s" for constant in self._constants))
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
            message, _ = OffsetCommitRequest.decode_from(request.frame, request.body_offset, version)
            topics = message.topics
            if version < _FIRST_VERSION or message.retention_time_ms != -1 or not all(t.partitions for t in topics):
                return None
            if version >= FIRST_VERSION_WITH_TOPIC_IDS:
                _, unknown = fill_in_names(topics, topic_names or {})
                if unknown:
                    return None
            shape = cls(request, message)
        except ProtocolError:
            return None
        distinct = {tp for tp, _, _ in shape.partitions}
        is_regular = len(distinct) == len(shape.partitions) == len(shape._constants) - 1 > 0
        return shape if is_regular and len({topic.name for topic in topics}) == len(topics) else None

    def offsets_in(self, request: Request) -> tuple[int, ...] | None:
        """None if the request differs in more than its offsets."""
        at = request.body_offset
        if request.size - at != self._layout.size or request.header.api_version != self._version:
            return None
        fields = self._layout.unpack_from(request.frame, at)
        return fields[1::2] if fields[::2] == self._constants else None
