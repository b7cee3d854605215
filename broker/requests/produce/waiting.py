"""What an appended Produce request keeps while it waits, and whether the next one of its connection may start."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.produce.admission import Produce, Topic
from odradek.broker.requests.quota_call import is_limited
from odradek.broker.requests.read_ahead import Terms
from odradek.log.producers.entry import NUM_BATCHES_TO_RETAIN
from odradek.log.records.traits import REFUSED
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData

_PARTITION_BYTES: Final = 3 << 10
"""An estimate of a partition's outcome, its wait in the purgatory, and its part of the response."""


def terms_of(broker: BrokerContext, produce: Produce) -> Terms | None:
    """Returns None if the next request has to wait for this one's response."""
    request, quotas, depth = produce.request, broker.quotas, broker.read_ahead.depth
    if produce.failures or is_limited(request, quotas.produce) or is_limited(request, quotas.request):
        return None
    kept_bytes = len(produce.transactional_id or "")
    for topic in produce.topics:
        kept_bytes += _PARTITION_BYTES * (len(topic.batches) or 1) + 2 * len(topic.key)
        for batch in topic.batches.values():
            if batch.traits & REFUSED:
                return None
            if batch.producer_id >= 0 and depth > NUM_BATCHES_TO_RETAIN:  # only those are recognized in a retry
                depth = NUM_BATCHES_TO_RETAIN
    return kept_bytes, depth


def begin_wait(broker: BrokerContext, produce: Produce) -> None:
    """Free the request's records, and read on. Call it after the append, and before anything can respond."""
    request, terms = produce.request, terms_of(broker, produce)
    if terms is None:
        produce.note_failures()
    for topic in produce.topics:
        batches: dict[Any, Any] = topic.batches
        for route in batches:
            batches[route] = None
        for index, records in topic.sent.items():
            topic.sent[index] = len(records)
    produce.transactional.clear()
    request.drop_body(partial(_outline, produce.transactional_id, produce.acks, produce.timeout_ms, produce.topics))
    if produce.call is not None:  # a handler serves it, as it does every request that an injected fault may hit
        for data in (data for each in produce.call.request.topic_data for data in each.partition_data):
            data.records = None
    elif terms is not None:
        broker.read_ahead.pass_over(request, terms)


def _outline(transactional_id: str | None, acks: int, timeout_ms: int, topics: list[Topic]) -> ProduceRequest:
    """The request with zeros for its records, which is enough for an error response and for the request log."""
    message = ProduceRequest(transactional_id=transactional_id, acks=acks, timeout_ms=timeout_ms, topic_data=[])
    for key, _, _, _, sizes in topics:
        topic = TopicProduceData(name=key) if isinstance(key, str) else TopicProduceData(topic_id=key)
        topic.partition_data = [PartitionProduceData(index=index, records=bytes(size)) for index, size in sizes.items()]
        message.topic_data.append(topic)
    return message
