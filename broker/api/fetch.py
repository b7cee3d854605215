"""Fetch (key 1, versions 0-18): read record batches, by consumers and by followers.

Answers at once when there are `min_bytes`, an error, a divergence or a preferred replica to report, else waits for up
to `max_wait_ms`. Sessions (version 7 and later) leave out what has not changed. Partitions are named by topic id from
version 13 on. Followers read to the log end and may only ask the leader; consumers read to the high watermark or, with
read_committed, to the last stable offset, and from version 11 on may ask any replica. Below the local log start
offset of a tiered topic, consumers are served from the remote store, and wait up to `remote.fetch.max.wait.ms` for it.

`handle` decides which requests its budget allows. The steps that follow are in `broker/requests/fetch/`.

Versions: 1 throttle time; 2 record format 1; 3 max_bytes of the whole answer, in the order of the request (KIP-74);
4 record format 2, isolation level, last stable offset and aborted transactions; 5 log start offsets;
6 KAFKA_STORAGE_ERROR; 7 sessions (KIP-227); 8 a throttled client waits by itself (KIP-219); 9 current leader epoch
(KIP-320); 10 zstd (KIP-110); 11 rack and preferred read replica (KIP-392); 12 flexible, last fetched epoch, divergence
and current leader (KIP-595); 13 topic ids (KIP-516); 14 OFFSET_MOVED_TO_TIERED_STORAGE, for followers;
15 replica state in place of the replica id (KIP-903); 16 the current leader's endpoint (KIP-951); 17 the replica's
directory id; 18 the replica's high watermark, which only KRaft's metadata log uses (KIP-1166).
"""

from __future__ import annotations

from functools import partial

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import TOO_COSTLY, Admission, Budget, Unfinished
from odradek.broker.requests.failures import fail_request
from odradek.broker.requests.fetch.admission import admit
from odradek.broker.requests.fetch.parsing import ParsedFetch, parse, parse_once
from odradek.broker.requests.fetch.responses import FIRST_VERSION_OF_MAGIC_2
from odradek.broker.requests.registry import Call, api
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode, TooManyEntriesError
from odradek.network.protocol.messages.fetch import FetchableTopicResponse, FetchRequest, FetchResponse, PartitionData
from odradek.network.server.requests.request import Request


def _error_form(call: Call[FetchRequest], code: ErrorCode, message: str | None) -> FetchResponse:
    request = call.request
    if call.version >= 7:
        return FetchResponse(error_code=code, session_id=request.session_id)
    topics = []
    for topic in request.topics:
        partitions = [
            PartitionData(partition_index=each.partition, error_code=code, high_watermark=-1, records=b"")
            for each in topic.partitions
        ]
        topics.append(FetchableTopicResponse(topic=topic.topic, topic_id=topic.topic_id, partitions=partitions))
    return FetchResponse(responses=topics)


@api(ApiKey.FETCH, versions=(0, 18), audit=None, kafka4_from=18, error_form=_error_form, is_grouped=True)
def handle(broker: BrokerContext, requests: list[Request], budget: Budget) -> Admission:
    parse_next = partial(parse_once, {}) if len(requests) > 1 else parse
    sessions, most, left = broker.fetch_bounds.sessions, budget.fetch_partitions, budget.turn_partitions
    accepted = []
    costly: Unfinished = []
    for request in requests:
        may_convert = request.header.api_version < FIRST_VERSION_OF_MAGIC_2
        if left <= 0 or request.size > budget.fetch_bytes or (may_convert and not budget.may_block):
            costly.append((request, TOO_COSTLY))
            continue
        try:
            # Each partition may have a topic of its own, which is an entry too.
            parsed = (
                kept.fields
                if (kept := request.parsed) and isinstance(kept, ParsedFetch)
                else parse_next(request, 2 * most)
            )
        except TooManyEntriesError:
            costly.append((request, TOO_COSTLY))
            left -= most // 8
            continue
        except Exception as error:
            fail_request(request, broker, error)
            continue
        asked, session_id, epoch = parsed
        session, cost = sessions.get(session_id) if session_id else None, asked.count
        if epoch > 0 and session is not None and (held := session.cost()) > cost:
            cost = held
        if cost > most:
            request.parsed = ParsedFetch(parsed)
            costly.append((request, TOO_COSTLY))
            left -= asked.count // 8  # parsing is a small part of the cost
        else:
            accepted.append((request, parsed, session))
            left -= cost
    return costly, admit(broker, accepted)
