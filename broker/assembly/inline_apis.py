"""The named list of requests that a processor may run itself.

Nothing on it may wait: no compression, no decompression, no fsync, no ZooKeeper, no cold read. (Sending a range that is
not in the page cache is the network layer's affair.) And nothing on it may be long: what is decoded here, or asks for
very many partitions, would stop every connection of the listener.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from odradek.broker.api.metadata import creates_topics_of
from odradek.broker.fetching.old_consumers import FIRST_VERSION_OF_MAGIC_2
from odradek.broker.internal_topic_names import OFFSETS_TOPIC
from odradek.broker.requests._busy_groups import is_group_busy
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.produce_outline import has_more_than
from odradek.broker.requests.produce_topics import TOPIC_IDS_VERSION, name_topics
from odradek.broker.turns.fetch import FetchGroups
from odradek.broker.turns.offset_commit import MAX_COMMIT_BYTES, OffsetCommitGroups
from odradek.broker.turns.produce import ProduceGroups, is_quick_to_append
from odradek.broker.turns.share import ShareGroups
from odradek.log.config import MAX_INT64
from odradek.log.records.batch import ATTRIBUTES_OFFSET, HEADER_SIZE, MAGIC_OFFSET
from odradek.network.protocol.api import ApiKey
from odradek.network.server.inline import InlineRule, at_most
from odradek.network.server.request import Request

MAX_PRODUCE_BYTES = 1 << 20
MAX_PRODUCE_PARTITIONS = 100
"""Of a request beyond `OUTLINE_ABOVE`: decoded and appended in some milliseconds."""
OUTLINE_ABOVE = 1 << 14
"""Bytes of a Produce that can hold very many partitions; what is smaller holds less than 500."""
MAX_BYTES = 1 << 16
"""Of a request without records, before it is decoded: some milliseconds."""
MAX_METADATA_TOPICS = 100
MAX_SESSION_PARTITIONS = 1_000
_CODEC_AT = ATTRIBUTES_OFFSET + 1
_NOT_INLINE = 0x07 | 0x10  # compressed or transactional
_AS_IT_IS = ("producer", "uncompressed")


def _is_quick_heartbeat(broker: BrokerContext, request: Request) -> bool:
    return request.size <= MAX_BYTES and not is_group_busy(broker, request.message.group_id)


def inline_rule(broker: BrokerContext, serve: Callable[[Request], None] | None = None) -> InlineRule:
    """With `serve`, the dispatcher's, share fetches and acknowledgements are handled in groups too."""
    compresses_offsets = broker.config.get_int("offsets.topic.compression.codec") != 0

    def produce(request: Request) -> bool:
        """Uncompressed batches of the current format, for topics that neither compress them nor are flushed record by
        record."""
        if request.size > OUTLINE_ABOVE and (
            request.size > MAX_PRODUCE_BYTES
            or has_more_than(MAX_PRODUCE_PARTITIONS, request.body, request.header.api_version)
        ):
            return False
        if request.header.api_version >= TOPIC_IDS_VERSION:
            name_topics(request.message, broker.metadata_cache.snapshot)
        for topic in request.message.topic_data:
            for data in topic.partition_data:
                records = data.records
                if records is None or len(records) < HEADER_SIZE or records[MAGIC_OFFSET] != 2:
                    return False
                if records[_CODEC_AT] & _NOT_INLINE:
                    return False
                log = broker.replica_manager.partitions.log_of(topic.name, data.index)
                if log is None or not is_quick_to_append(log.config):
                    return False
        return True

    def fetch(request: Request) -> bool:
        """Also what a session has from before: a request of 40 bytes may ask for very many partitions. For clients of
        old the records have to be read and rewritten."""
        if request.size > MAX_BYTES or request.header.api_version < FIRST_VERSION_OF_MAGIC_2:
            return False
        session_id = request.message.session_id
        return session_id <= 0 or broker.fetch_manager.size_of(session_id) <= MAX_SESSION_PARTITIONS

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
            ApiKey.PRODUCE: produce,
            ApiKey.FETCH: fetch,
            ApiKey.API_VERSIONS: at_most(MAX_BYTES),
            ApiKey.METADATA: metadata,
            ApiKey.OFFSET_COMMIT: offset_commit,
            ApiKey.HEARTBEAT: partial(_is_quick_heartbeat, broker),
        }
    )
    rule.groups[ApiKey.PRODUCE] = ProduceGroups(broker, rule).handle
    rule.groups[ApiKey.FETCH] = FetchGroups(broker).handle
    if not compresses_offsets:
        rule.groups[ApiKey.OFFSET_COMMIT] = OffsetCommitGroups(broker).handle
    if serve is not None:
        rule.groups[ApiKey.SHARE_FETCH] = rule.groups[ApiKey.SHARE_ACKNOWLEDGE] = ShareGroups(broker, serve).handle
    return rule
