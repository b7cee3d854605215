"""The named list of requests that a processor may run itself.

Nothing on it may wait: no compression, no decompression, no fsync, no ZooKeeper, no cold read. (Sending a range that is
not in the page cache is the network layer's affair.) And nothing on it may be long: what is decoded here, or asks for
very many partitions, would stop every connection of the listener.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from odradek.broker.api.metadata import creates_topics_of
from odradek.broker.internal_topic_names import OFFSETS_TOPIC
from odradek.broker.requests.context import BrokerContext
from odradek.broker.turns.fetch import MAX_SESSION_PARTITIONS as MAX_SESSION_PARTITIONS
from odradek.broker.turns.fetch import FetchGroups
from odradek.broker.turns.offset_commit import MAX_COMMIT_BYTES, OffsetCommitGroups
from odradek.broker.turns.produce import ProduceGroups
from odradek.broker.turns.share import ShareGroups
from odradek.log.config import MAX_INT64
from odradek.network.protocol.api import ApiKey
from odradek.network.server.inline import GroupHandler, InlineRule, at_most
from odradek.network.server.request import Request

MAX_BYTES = 1 << 16
"""Of a request without records, before it is decoded: some milliseconds."""
MAX_METADATA_TOPICS = 100
_AS_IT_IS = ("producer", "uncompressed")


def inline_rule(broker: BrokerContext, serve: Callable[[Request], None] | None = None) -> InlineRule:
    """With `serve`, the dispatcher's, share fetches and acknowledgements are handled in groups too."""
    compresses_offsets = broker.config.get_int("offsets.topic.compression.codec") != 0


    def offset_commit(request: Request) -> bool:
        """Offsets that are appended without compression; those of version 0 are ZooKeeper's."""
        if request.size > MAX_COMMIT_BYTES or request.header.api_version == 0 or compresses_offsets:
            return False
        partition = broker.group_coordinator.partition_for(request.message.group_id)
        log = broker.replica_manager.partitions.log_of(OFFSETS_TOPIC, partition)
        if log is None or log.config.flush_messages != MAX_INT64:
            return False
        return log.config.compression_type in _AS_IT_IS

    def metadata(request: Request) -> bool:
        if request.size > MAX_BYTES:
            return False
        topics = request.message.topics
        known = len(broker.metadata_cache.snapshot.topics)
        if topics is None:
            return known <= MAX_METADATA_TOPICS
        return len(topics) <= MAX_METADATA_TOPICS and not creates_topics_of(broker, request.message)

    rule = InlineRule(
        {
            ApiKey.API_VERSIONS: at_most(MAX_BYTES),
            ApiKey.METADATA: metadata,
            ApiKey.OFFSET_COMMIT: offset_commit,
            ApiKey.HEARTBEAT: at_most(MAX_BYTES),
        }
    )
    rule.groups[ApiKey.PRODUCE] = ProduceGroups(broker).handle
    rule.groups[ApiKey.FETCH] = FetchGroups(broker).handle
    if not compresses_offsets:
        rule.groups[ApiKey.OFFSET_COMMIT] = OffsetCommitGroups(broker).handle
    if serve is not None:
        rule.groups[ApiKey.SHARE_FETCH] = rule.groups[ApiKey.SHARE_ACKNOWLEDGE] = ShareGroups(broker, serve).handle
    rule.groups = {key: partial(_for_served_versions, broker, key, handler) for key, handler in rule.groups.items()}
    return rule


def _for_served_versions(
    broker: BrokerContext, key: int, handler: GroupHandler, requests: list[Request]
) -> Sequence[Request]:
    """Call a group handler with the requests whose version is served. The dispatcher refuses the others."""
    lowest, highest = broker.served_versions.get(key, (0, -1))
    for request in requests:
        if not lowest <= request.header.api_version <= highest:
            break
    else:
        return handler(requests)
    served = [request for request in requests if lowest <= request.header.api_version <= highest]
    refused = [request for request in requests if request not in served]
    return [*refused, *handler(served)] if served else refused
