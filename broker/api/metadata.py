"""Metadata (key 3, versions 0-13): brokers, topics, partitions and their leaders.

In version 0 an empty topic list means all topics; from version 1 a null list does, and an empty one means none.
Version 12 may ask by topic id. Missing topics are created if the broker and the request allow it. The request is then
held until they have leaders, and gets LEADER_NOT_AVAILABLE if they are late. A topic that is asked for twice is
answered once; names that are not there come last, ids first.

Versions: 1 controller, racks and internal topics, null in place of an empty list for all; 2 cluster id; 3 throttle
time; 4 whether to create topics; 5 offline replicas (KIP-112); 6 LISTENER_NOT_FOUND for a leader without the listener
that is asked on, and a throttled client waits by itself (KIP-219); 7 leader epochs (KIP-320); 8 authorized operations
(KIP-430); 9 flexible; 10 topic ids in the answer (KIP-516); 11 drops the cluster's authorized operations;
12 topics by id; 13 a top-level error (KIP-1102).
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from odradek.broker.admin.topics import free
from odradek.broker.cluster.encoded_topics import keep
from odradek.broker.cluster.metadata_cache import MetadataSnapshot, PartitionMetadata, Partitions
from odradek.broker.requests.checks.access import may_create_topic, operations_on_cluster
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.contract import QUICK_BYTES
from odradek.broker.requests.holds.topics import create_and_hold
from odradek.broker.requests.registry import BY_HANDLER, Call, api
from odradek.broker.security.authorization import NOT_ASKED, Operation, ResourceType, authorized_operations
from odradek.controller.topic_names import INTERNAL_TOPICS, topic_name_fault
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.codec.encoding import Encoded
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.metadata import (
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
    MetadataResponsePartition,
    MetadataResponseTopic,
)
from odradek.network.protocol.replica_tags import Isolated, is_tagged, tags_of
from odradek.network.protocol.uuids import ZERO_UUID
from odradek.network.server.requests.request import Request
from odradek.timer.pacing import give_way

_QUICK_TOPICS = 100
_MANY_PARTITIONS = 1_000
_DESCRIBE, _TOPIC = Operation.DESCRIBE, ResourceType.TOPIC  # looked up once, not for each topic


def _error_form(call: Call[MetadataRequest], code: ErrorCode, message: str | None) -> MetadataResponse:
    topics = [
        MetadataResponseTopic(error_code=code, name=topic.name or "", topic_id=topic.topic_id)
        for topic in call.request.topics or ()
    ]
    return MetadataResponse(topics=topics, error_code=code)


def _creates_topics(broker: BrokerContext, request: MetadataRequest) -> bool:
    """Whether answering may create topics, and so may wait for ZooKeeper."""
    known = broker.metadata_cache.snapshot.topics
    return any(topic.name is not None and topic.name not in known for topic in request.topics or ())


def _has_many_partitions(snapshot: MetadataSnapshot) -> bool:
    """Whether the cluster has more than `_MANY_PARTITIONS` topics or partitions.

    Then a request for all topics is left to a handler thread, and gives way to a busy event loop.
    """
    return len(snapshot.topics) > _MANY_PARTITIONS or sum(map(len, snapshot.topics.values())) > _MANY_PARTITIONS


def _is_quick(broker: BrokerContext, request: Request) -> bool:
    if request.size > QUICK_BYTES:
        return False
    topics = request.message.topics
    if topics is None or not (topics or request.header.api_version):
        snapshot = broker.metadata_cache.snapshot
        return len(snapshot.topics) <= _QUICK_TOPICS and not _has_many_partitions(snapshot)
    return len(topics) <= _QUICK_TOPICS and not _creates_topics(broker, request.message)


@api(
    ApiKey.METADATA,
    versions=(0, 13),
    audit=BY_HANDLER,
    kafka4_from=13,
    error_form=_error_form,
    needs_brokers=True,
    is_quick=_is_quick,
)
def handle(call: Call[MetadataRequest]) -> MetadataResponse | None:
    request, broker, version = call.request, call.broker, call.version
    snapshot = broker.metadata_cache.snapshot
    if version < 12 and any(topic.name is None or topic.topic_id != ZERO_UUID for topic in request.topics or ()):
        raise ApiError(ErrorCode.INVALID_REQUEST)
    if request.topics is None or (version == 0 and not request.topics):
        if _has_many_partitions(snapshot):
            give_way()
        names = [name for name in snapshot.topics if may(call, _DESCRIBE, _TOPIC, name, explicit=False)]
        topics = _topics(call, snapshot, names)
    elif version >= 12 and any(topic.topic_id != ZERO_UUID for topic in request.topics):
        # Entries without an id are overlooked then.
        ids = dict.fromkeys(topic.topic_id for topic in request.topics if topic.topic_id != ZERO_UUID)
        topics = _topics_by_id(call, snapshot, ids)
    else:
        asked = dict.fromkeys(topic.name or "" for topic in request.topics)
        if (named := _topics_by_name(call, snapshot, asked)) is None:
            return None
        topics = named
    if snapshot.standings and is_tagged(request):
        _add_standings(snapshot, topics)
    nodes = snapshot.nodes(call.connection.listener_name)
    broker.loopback_hint.consider(call.connection)
    cluster_operations = NOT_ASKED
    if request.include_cluster_authorized_operations and 8 <= version <= 10:
        cluster_operations = operations_on_cluster(call)
    response = MetadataResponse(
        brokers=[
            MetadataResponseBroker(node_id=node.id, host=node.host, port=node.port, rack=node.rack) for node in nodes
        ],
        cluster_id=broker.cluster_id,
        controller_id=-1 if broker.metadata_cache.controller_id is None else snapshot.controller_id,
        topics=topics,
        cluster_authorized_operations=cluster_operations,
    )
    if broker.isolation.is_isolated and is_tagged(request):
        response.unknown_tags = tags_of(Isolated(broker=broker.broker_id))
    return response


def _topics_by_id(
    call: Call[MetadataRequest], snapshot: MetadataSnapshot, ids: Iterable[bytes]
) -> list[MetadataResponseTopic]:
    wanted: list[str | MetadataResponseTopic] = []
    for topic_id in sorted(ids, key=snapshot.topic_names.__contains__):
        name = snapshot.topic_names.get(topic_id)
        if name is not None and may(call, _DESCRIBE, _TOPIC, name):
            wanted.append(name)
        else:
            error = ErrorCode.UNKNOWN_TOPIC_ID if name is None else ErrorCode.TOPIC_AUTHORIZATION_FAILED
            wanted.append(MetadataResponseTopic(error_code=error, name=None, topic_id=topic_id))
    return _topics(call, snapshot, wanted)


def _topics_by_name(
    call: Call[MetadataRequest], snapshot: MetadataSnapshot, names: Iterable[str]
) -> list[MetadataResponseTopic] | None:
    """Describe the named topics, and create missing ones if that is allowed. Returns None if the request is held."""
    broker = call.broker
    may_create = broker.config.get_bool("auto.create.topics.enable") and (
        call.version < 4 or call.request.allow_auto_topic_creation
    )
    found: list[str] = []
    failed: list[MetadataResponseTopic] = []
    missing: list[str] = []
    for name in names:
        if not may(call, _DESCRIBE, _TOPIC, name):
            failed.append(_failed(name, ErrorCode.TOPIC_AUTHORIZATION_FAILED))
        elif name in snapshot.topics:
            found.append(name)
        elif not may_create:
            valid = topic_name_fault(name) is None
            failed.append(
                _failed(name, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION if valid else ErrorCode.INVALID_TOPIC_EXCEPTION)
            )
        elif not may_create_topic(call, name):
            failed.append(_failed(name, ErrorCode.TOPIC_AUTHORIZATION_FAILED))
        else:
            missing.append(name)
    if missing:
        charge = partial(call.charge_mutations, strict=False) if call.has_quotas else free
        if (results := create_and_hold(call, missing, charge)) is None:
            return None
        failed.extend(_failed(name, results[name]) for name in missing)
    for topic in failed:
        if topic.error_code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            topic.topic_authorized_operations = _operations(call, topic.name or "")
    return _topics(call, snapshot, [*found, *failed])


def _failed(name: str, error: ErrorCode) -> MetadataResponseTopic:
    return MetadataResponseTopic(error_code=error, name=name, is_internal=name in INTERNAL_TOPICS)


def _operations(call: Call[MetadataRequest], name: str) -> int:
    if call.version >= 8 and call.request.include_topic_authorized_operations:
        return authorized_operations(call.broker.authorizer, call.connection, ResourceType.TOPIC, name)
    return NOT_ASKED


def _add_standings(snapshot: MetadataSnapshot, topics: Iterable[MetadataResponseTopic]) -> None:
    """Add each partition's `Standing` as a tagged field.

    It is for Odradek's own commands, which need it also where DescribeTopicPartitions is not offered.
    """
    for topic in topics:
        for partition in topic.partitions:
            standing = snapshot.standings.get(TopicPartition(topic.name or "", partition.partition_index))
            if standing is not None:
                partition.unknown_tags = tags_of(standing)


def _topics(
    call: Call[MetadataRequest], snapshot: MetadataSnapshot, wanted: Iterable[str | MetadataResponseTopic]
) -> list[MetadataResponseTopic]:
    """The response's topics, from their cached encodings where possible.

    `wanted` has the names of existing topics, and the answers for others.
    """
    request, version, known, id_of = call.request, call.version, snapshot.topics, snapshot.topic_id
    if request.include_topic_authorized_operations or is_tagged(request):
        return [_topic(call, snapshot, each) if isinstance(each, str) else each for each in wanted]
    view = call.broker.metadata_cache.encoded_topics.view(
        call.connection.listener_name, version, snapshot.brokers, snapshot.layout_version, known.__contains__
    )
    topics = Encoded()
    topics.parts = parts = []
    for each in wanted:
        if not isinstance(each, str):
            kept = keep(None, each, version)
        elif (found := view.get(each)) and found.source is known[each] and found.topic.topic_id == id_of(each):
            kept = found
        else:
            kept = view[each] = keep(known[each], _topic(call, snapshot, each), version)
        topics.append(kept.topic)
        parts.append(kept.encoded)
    return topics


def _topic(call: Call[MetadataRequest], snapshot: MetadataSnapshot, name: str) -> MetadataResponseTopic:
    return MetadataResponseTopic(
        name=name,
        topic_id=snapshot.topic_id(name),
        is_internal=name in INTERNAL_TOPICS,
        partitions=partition_answers(snapshot, snapshot.topics[name], call.connection.listener_name, call.version),
        topic_authorized_operations=_operations(call, name),
    )


def partition_answers(
    snapshot: MetadataSnapshot, partitions: Partitions, listener: str, version: int
) -> list[MetadataResponsePartition]:
    """The partitions of a topic as a client on `listener` sees them."""
    alike: dict[PartitionMetadata, MetadataResponsePartition] = {}
    answers: list[MetadataResponsePartition] = []
    for index, known in partitions.items():
        like = alike.get(known)
        if like is None:
            like = alike[known] = _partition(snapshot, index, known, listener, version)
        answers.append(
            MetadataResponsePartition(
                error_code=like.error_code,
                partition_index=index,
                leader_id=like.leader_id,
                leader_epoch=like.leader_epoch,
                replica_nodes=like.replica_nodes,
                isr_nodes=like.isr_nodes,
                offline_replicas=like.offline_replicas,
            )
        )
    return answers


def _partition(
    snapshot: MetadataSnapshot, index: int, known: PartitionMetadata, listener: str, version: int
) -> MetadataResponsePartition:
    brokers = snapshot.brokers
    leader = brokers.get(known.leader)
    error = ErrorCode.NONE
    leader_id = known.leader
    if leader is None:
        error, leader_id = ErrorCode.LEADER_NOT_AVAILABLE, -1
    elif listener not in leader.endpoints:
        leader_id = -1
        error = ErrorCode.LISTENER_NOT_FOUND if version >= 6 else ErrorCode.LEADER_NOT_AVAILABLE
    replicas, isr = list(known.replicas), list(known.isr)
    if version == 0:
        alive = [replica for replica in replicas if replica in brokers]
        alive_isr = [replica for replica in isr if replica in brokers]
        if error is ErrorCode.NONE and (len(alive) < len(replicas) or len(alive_isr) < len(isr)):
            error = ErrorCode.REPLICA_NOT_AVAILABLE
        replicas, isr = alive, alive_isr
    offline = list(known.offline_replicas)
    offline.extend(
        replica
        for replica in known.replicas
        if replica not in offline and (replica not in brokers or listener not in brokers[replica].endpoints)
    )
    return MetadataResponsePartition(
        error_code=error,
        partition_index=index,
        leader_id=leader_id,
        leader_epoch=known.leader_epoch,
        replica_nodes=replicas,
        isr_nodes=isr,
        offline_replicas=offline,
    )
