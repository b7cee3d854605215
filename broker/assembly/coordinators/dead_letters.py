"""Builds the writer of dead letters. It starts no thread before the first letter."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial

from odradek.broker.assembly.coordinators.shortcuts import has_shortcuts, local_broker_id
from odradek.broker.assembly.coordinators.transactions import PeerConnections
from odradek.broker.coordinators.coordinator_log import ALL_REPLICAS
from odradek.broker.coordinators.share.outbox import MakeSenders, Transport
from odradek.broker.requests.context import BrokerContext
from odradek.broker.share_partitions.dead_letters.topics import DeadLetterTopics
from odradek.broker.share_partitions.dead_letters.writer import DeadLetterWriter
from odradek.log.records.validation.appends import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.produce import PartitionProduceData, ProduceRequest, TopicProduceData
from odradek.timer.scheduler import Scheduler

PRODUCE_VERSION = 9
_CREATE_TOPICS_VERSION = 5


def make_dead_letter_writer(
    broker: BrokerContext, transport: Transport, make_senders: MakeSenders, scheduler: Scheduler
) -> DeadLetterWriter:
    """The caller shuts it down."""

    def produce(leader: int, tp: TopicPartition, batch: bytearray, on_done: Callable[[ErrorCode], None]) -> None:
        timeout_ms = broker.config.get_int("request.timeout.ms") // 2  # the leader answers before the call times out
        if leader == local_broker_id(broker):
            broker.replica_manager.append_records(
                timeout_ms, ALL_REPLICAS, {tp: batch}, AppendOrigin.CLIENT, lambda results: on_done(results[tp].error)
            )
            return
        data = TopicProduceData(name=tp.topic, partition_data=[PartitionProduceData(index=tp.partition, records=batch)])
        request = ProduceRequest(acks=ALL_REPLICAS, timeout_ms=timeout_ms, topic_data=[data])
        response = transport(leader, request, PRODUCE_VERSION)
        on_done(ErrorCode.of(response.responses[0].partition_responses[0].error_code))

    topics = DeadLetterTopics(
        broker.config,
        broker.metadata_cache,
        broker.zk.topic_config,
        partial(_create_topic, broker),
    )
    return DeadLetterWriter(
        broker.broker_id,
        broker.share_settings.of,
        topics,
        broker.replica_manager.partitions.get_log,
        produce,
        make_senders,
        scheduler,
        broker.clock,
        broker.metrics,
        lambda: broker.replica_manager.remote_tier,
    )


def _create_topic(broker: BrokerContext, name: str, configs: Mapping[str, str]) -> None:
    """Start the creation of a topic of the default size. Raises ApiError and OSError."""
    if has_shortcuts(broker):
        broker.topic_admin.create_topic(name, configs=configs)
        return
    controller = broker.metadata_cache.controller_id
    if controller is None:
        raise ApiError(ErrorCode.NOT_CONTROLLER)
    entries = [CreatableTopicConfig(name=key, value=value) for key, value in configs.items()]
    topic = CreatableTopic(name=name, num_partitions=-1, replication_factor=-1, configs=entries)
    with closing(PeerConnections(broker, f"broker-{broker.broker_id}-dead-letters")) as peers:
        (result,) = peers.call(
            controller, CreateTopicsRequest(topics=[topic], timeout_ms=0), _CREATE_TOPICS_VERSION
        ).topics
    code = ErrorCode.of(result.error_code)
    if code not in (ErrorCode.NONE, ErrorCode.REQUEST_TIMED_OUT):  # without a timeout, the latter means accepted
        raise ApiError(code, f"Creating topic {name} failed with {code.name}: {result.error_message}")
