"""OffsetCommit (key 8, versions 0-10): store a group's offsets.

Answered when `__consumer_offsets` has them with the required acknowledgements. Version 0 keeps them in ZooKeeper.
The steps are in `broker/requests/offset_commit/`; a request that reaches this handler is a group of one.

Versions: 1 Kafka keeps the offsets, the member, its generation, and a timestamp a partition; 2 a retention time;
3 throttle time; 4 a throttled client waits by itself (KIP-219); 5 no retention time any more (KIP-211); 6 leader epochs
(KIP-320); 7 static members (KIP-345); 8 flexible; 9 errors of the consumer protocol's members (KIP-848);
10 topic ids instead of names (KIP-848).
"""

from __future__ import annotations

from odradek.broker.requests.checks.groups import partitions_of
from odradek.broker.requests.offset_commit.responses import response_of, topic_result
from odradek.broker.requests.offset_commit.storing import Commits
from odradek.broker.requests.offset_commit.wire import FIRST_VERSION_WITH_TOPIC_IDS, from_message
from odradek.broker.requests.registry import Call, api
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
    OffsetCommitResponseTopic,
)


def _error_form(call: Call[OffsetCommitRequest], code: ErrorCode, message: str | None) -> OffsetCommitResponse:
    if call.version >= FIRST_VERSION_WITH_TOPIC_IDS:
        return OffsetCommitResponse(topics=[uniform_result(topic, code) for topic in call.request.topics])
    everything = {name: code for name, _ in partitions_of(call.request.topics)}
    return response_of(everything)


@api(ApiKey.OFFSET_COMMIT, versions=(0, 10), kafka4_from=10, error_form=_error_form)
def handle(call: Call[OffsetCommitRequest]) -> None:
    commits = Commits(call.broker)
    parsed = from_message(call.request, call.version)
    commits.add(call, parsed, call.broker.group_coordinator.owned.partition_of(parsed.committer.group_id))
    commits.store()
    commits.respond()


def uniform_result(topic: OffsetCommitRequestTopic, code: ErrorCode) -> OffsetCommitResponseTopic:
    """The same error code for every partition that the request lists for the topic."""
    return topic_result(topic.name, topic.topic_id, [(each.partition_index, code) for each in topic.partitions])
