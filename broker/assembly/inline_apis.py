"""The named list of requests that a processor may run itself, and the handlers for groups of requests.

Nothing on the list may wait: no fsync, no ZooKeeper, no cold read. (Sending a range that is not in the page cache is
the network layer's affair.) And nothing on it may be long, which would stop every connection of the listener. A group
handler decides that for itself, and declines what costs too much.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from odradek.broker.api.metadata import creates_topics_of, has_many_partitions
from odradek.broker.requests.checks.groups import is_group_busy
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.fetch.turn import FetchGroups
from odradek.broker.requests.offset_commit.turn import OffsetCommitGroups
from odradek.broker.requests.produce.turn import ProduceGroups
from odradek.broker.requests.share_turn import ShareGroups
from odradek.network.protocol.api import ApiKey
from odradek.network.server.requests.inline import GroupHandler, InlineRule, at_most
from odradek.network.server.requests.request import Request

_MAX_TRANSACTION_BYTES: Final = 2 << 10
"""At most about 500 partitions."""

MAX_BYTES = 1 << 16
"""Of a request without records, before it is decoded: some milliseconds."""
MAX_METADATA_TOPICS = 100


def _is_quick_heartbeat(broker: BrokerContext, request: Request) -> bool:
    return request.size <= MAX_BYTES and not is_group_busy(broker, request.message.group_id)


def inline_rule(broker: BrokerContext, serve: Callable[[Request], None] | None = None) -> InlineRule:
    """With `serve`, the dispatcher's, share fetches and acknowledgements are handled in groups too."""

    def metadata(request: Request) -> bool:
        if request.size > MAX_BYTES:
            return False
        topics = request.message.topics
        if topics is None or not (topics or request.header.api_version):
            snapshot = broker.metadata_cache.snapshot
            return len(snapshot.topics) <= MAX_METADATA_TOPICS and not has_many_partitions(snapshot)
        return len(topics) <= MAX_METADATA_TOPICS and not creates_topics_of(broker, request.message)

    rule = InlineRule(
        {
            ApiKey.API_VERSIONS: at_most(MAX_BYTES),
            ApiKey.METADATA: metadata,
            ApiKey.HEARTBEAT: partial(_is_quick_heartbeat, broker),
            ApiKey.ADD_PARTITIONS_TO_TXN: at_most(_MAX_TRANSACTION_BYTES),
            ApiKey.END_TXN: at_most(_MAX_TRANSACTION_BYTES),
            ApiKey.WRITE_TXN_MARKERS: at_most(_MAX_TRANSACTION_BYTES),
        }
    )
    rule.groups[ApiKey.PRODUCE] = ProduceGroups(broker).handle
    rule.groups[ApiKey.FETCH] = FetchGroups(broker).handle
    rule.groups[ApiKey.OFFSET_COMMIT] = OffsetCommitGroups(broker).handle
    if serve is not None:
        rule.groups[ApiKey.SHARE_FETCH] = rule.groups[ApiKey.SHARE_ACKNOWLEDGE] = ShareGroups(broker, serve).handle
    rule.groups = {key: partial(_for_served_versions, broker, key, handler) for key, handler in rule.groups.items()}
    return rule


def _for_served_versions(
    broker: BrokerContext, key: int, handler: GroupHandler, requests: list[Request]
) -> Sequence[Request]:
    """Call a group handler with the requests whose version is served. The dispatcher refuses the others.

    While a log directory is blocked or the broker is isolated, the dispatcher gets all but fetches, and knows which of
    them must wait or leave.
    """
    if (broker.stall_gate is not None or broker.isolation.is_isolated) and key != ApiKey.FETCH:
        return requests
    lowest, highest = broker.served_versions.get(key, (0, -1))
    for request in requests:
        if not lowest <= request.header.api_version <= highest:
            break
    else:
        return handler(requests)
    served = [request for request in requests if lowest <= request.header.api_version <= highest]
    refused = [request for request in requests if request not in served]
    return [*refused, *handler(served)] if served else refused
