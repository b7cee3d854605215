"""Fetch (key 1, versions 0-18): read record batches, by consumers and by followers.

Answers at once when there are `min_bytes`, an error, a divergence or a preferred replica to report, else waits for up
to `max_wait_ms`. Sessions (version 7 and later) leave out what has not changed. Partitions are named by topic id from
version 13 on. Followers read to the log end and may only ask the leader; consumers read to the high watermark or, with
read_committed, to the last stable offset, and from version 11 on may ask any replica. Below the local log start
offset of a tiered topic, consumers are served from the remote store, and wait up to `remote.fetch.max.wait.ms` for it.

The steps are in `broker/requests/fetch/`. The event loop runs them for many requests, and `handle` for one.

Versions: 1 throttle time; 2 record format 1; 3 max_bytes of the whole answer, in the order of the request (KIP-74);
4 record format 2, isolation level, last stable offset and aborted transactions; 5 log start offsets;
6 KAFKA_STORAGE_ERROR; 7 sessions (KIP-227); 8 a throttled client waits by itself (KIP-219); 9 current leader epoch
(KIP-320); 10 zstd (KIP-110); 11 rack and preferred read replica (KIP-392); 12 flexible, last fetched epoch, divergence
and current leader (KIP-595); 13 topic ids (KIP-516); 14 OFFSET_MOVED_TO_TIERED_STORAGE, for followers;
15 replica state in place of the replica id (KIP-903); 16 the current leader's endpoint (KIP-951); 17 the replica's
directory id; 18 the replica's high watermark, which only KRaft's metadata log uses (KIP-1166).
"""

from __future__ import annotations

from odradek.broker.replication.results import LogReadResult
from odradek.broker.requests.fetch.admission import serve
from odradek.broker.requests.fetch.responses import partition_answer
from odradek.broker.requests.fetch.wire import of_message
from odradek.broker.requests.registry import Call, api
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import FetchableTopicResponse, FetchRequest, FetchResponse


def _error_form(call: Call[FetchRequest], code: ErrorCode, message: str | None) -> FetchResponse:
    request = call.request
    if call.version >= 7:
        return FetchResponse(error_code=code, session_id=request.session_id)
    topics = []
    for topic in request.topics:
        failed = LogReadResult(code)
        partitions = [partition_answer(TopicPartition("", each.partition), failed) for each in topic.partitions]
        topics.append(FetchableTopicResponse(topic=topic.topic, topic_id=topic.topic_id, partitions=partitions))
    return FetchResponse(responses=topics)


@api(ApiKey.FETCH, versions=(0, 18), kafka4_from=18, error_form=_error_form)
def handle(call: Call[FetchRequest]) -> FetchResponse | None:
    snapshot = call.broker.metadata_cache.snapshot
    parsed = of_message(call.request, call.header.api_version, snapshot.topic_names)
    serve(call.broker, snapshot, [(call.raw, parsed)], call.has_quotas)
    return None
