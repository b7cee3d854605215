"""Building the three requests of the controller from the context."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from odradek.controller.config import ControllerConfig
from odradek.controller.context import ControllerContext
from odradek.controller.zk.znodes.payloads import SECURITY_PROTOCOLS, BrokerInfo
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.leader_and_isr import (
    LeaderAndIsrLiveLeader,
    LeaderAndIsrPartitionState,
    LeaderAndIsrRequest,
    LeaderAndIsrTopicState,
)
from odradek.network.protocol.messages.stop_replica import (
    StopReplicaPartitionState,
    StopReplicaRequest,
    StopReplicaTopicState,
)
from odradek.network.protocol.messages.update_metadata import (
    UpdateMetadataBroker,
    UpdateMetadataEndpoint,
    UpdateMetadataPartitionState,
    UpdateMetadataRequest,
    UpdateMetadataTopicState,
)
from odradek.network.protocol.replica_tags import MARK
from odradek.network.protocol.uuids import ZERO_UUID

LEADER_AND_ISR_VERSION, UPDATE_METADATA_VERSION, STOP_REPLICA_VERSION = 7, 8, 4

# Security protocols by name in the order of their numbers on the wire.
_PROTOCOL_NUMBERS = {name: number for number, name in enumerate(SECURITY_PROTOCOLS)}


class StopState(NamedTuple):
    """What StopReplica says of one partition."""

    leader_epoch: int
    delete: bool


def leader_and_isr(
    config: ControllerConfig,
    context: ControllerContext,
    broker: int,
    states: Collection[LeaderAndIsrPartitionState],
) -> LeaderAndIsrRequest:
    leaders = sorted({state.leader for state in states} & context.brokers.keys())
    request = LeaderAndIsrRequest(
        controller_id=config.broker_id,
        controller_epoch=context.epoch,
        broker_epoch=context.brokers[broker].epoch,
        live_leaders=[
            LeaderAndIsrLiveLeader(broker_id=leader, host_name=endpoint.host, port=endpoint.port)
            for leader in leaders
            if (endpoint := context.brokers[leader].endpoint(config.inter_broker_listener)) is not None
        ],
    )
    if broker in context.ballots.reporting:
        request.unknown_tags = MARK
    groups: dict[str, list[LeaderAndIsrPartitionState]] = {}
    for state in states:
        groups.setdefault(state.topic_name, []).append(state)
    request.topic_states = [
        LeaderAndIsrTopicState(
            topic_name=topic, topic_id=context.topic_ids.get(topic, ZERO_UUID), partition_states=members
        )
        for topic, members in groups.items()
    ]
    return request


def update_metadata(
    config: ControllerConfig,
    context: ControllerContext,
    brokers: Sequence[int],
    states: Sequence[UpdateMetadataPartitionState],
) -> Iterable[tuple[int, UpdateMetadataRequest]]:
    """Yield each broker with its UpdateMetadata request. The requests differ only in the broker epoch."""
    live = [_broker(context.brokers[broker]) for broker in context.registered_ids]
    groups: dict[str, list[UpdateMetadataPartitionState]] = {}
    for state in states:
        groups.setdefault(state.topic_name, []).append(state)
    topics = [
        UpdateMetadataTopicState(
            topic_name=topic, topic_id=context.topic_ids.get(topic, ZERO_UUID), partition_states=members
        )
        for topic, members in groups.items()
    ]
    for broker in brokers:
        yield (
            broker,
            UpdateMetadataRequest(
                controller_id=config.broker_id,
                controller_epoch=context.epoch,
                broker_epoch=context.brokers[broker].epoch,
                topic_states=topics,
                live_brokers=live,
            ),
        )


def _broker(broker: BrokerInfo) -> UpdateMetadataBroker:
    endpoints = [
        UpdateMetadataEndpoint(
            port=endpoint.port,
            host=endpoint.host,
            listener=endpoint.listener_name,
            security_protocol=_PROTOCOL_NUMBERS[endpoint.security_protocol],
        )
        for endpoint in broker.endpoints
    ]
    return UpdateMetadataBroker(id=broker.id, rack=broker.rack, endpoints=endpoints)


def stop_replica(
    config: ControllerConfig,
    context: ControllerContext,
    broker: int,
    partitions: Mapping[TopicPartition, StopState],
) -> StopReplicaRequest:
    groups: dict[str, list[StopReplicaPartitionState]] = {}
    for (topic, number), state in partitions.items():
        groups.setdefault(topic, []).append(
            StopReplicaPartitionState(
                partition_index=number, leader_epoch=state.leader_epoch, delete_partition=state.delete
            )
        )
    return StopReplicaRequest(
        controller_id=config.broker_id,
        controller_epoch=context.epoch,
        broker_epoch=context.brokers[broker].epoch,
        topic_states=[
            StopReplicaTopicState(topic_name=topic, partition_states=members) for topic, members in groups.items()
        ],
    )
