"""Reports the internal topics that a LeaderAndIsr or UpdateMetadata request names."""

from __future__ import annotations

from odradek.broker.requests.context import BrokerContext
from odradek.controller.topic_names import INTERNAL_TOPICS
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrRequest
from odradek.network.protocol.messages.update_metadata import UpdateMetadataRequest
from odradek.network.protocol.uuids import ZERO_UUID


def report_internal_topics(broker: BrokerContext, request: LeaderAndIsrRequest | UpdateMetadataRequest) -> None:
    """Call the broker's `internal_topic_listeners`.

    They may wait for ZooKeeper only before a LeaderAndIsr request, which also reads the configs of a new log there.
    """
    named = {state.topic_name: ZERO_UUID for state in request.ungrouped_partition_states}
    named |= {topic.topic_name: topic.topic_id for topic in request.topic_states}
    for name in sorted(INTERNAL_TOPICS & named.keys()):
        for listener in broker.internal_topic_listeners:
            listener(name, named[name], isinstance(request, LeaderAndIsrRequest))
