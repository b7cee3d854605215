"""AlterReplicaLogDirs (key 34, versions 0-2): move replicas between log directories of this broker.

The answer says whether each move was taken on; DescribeLogDirs tells how far it is. A partition that is not here yet
answers REPLICA_NOT_AVAILABLE, and is made in the directory when it comes.

Versions: 1 a throttled client waits by itself (KIP-219); 2 flexible.
"""

from __future__ import annotations

from collections.abc import Iterator

from odradek.broker.requests.checks.audit import change
from odradek.broker.requests.registry import Audit, Call, api
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_replica_log_dirs import (
    AlterReplicaLogDirPartitionResult,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
    AlterReplicaLogDirTopicResult,
)
from odradek.platform.files import long_path
from odradek.reporting.audit import Change


def _audit(call: Call[AlterReplicaLogDirsRequest], response: AlterReplicaLogDirsResponse | None) -> Iterator[Change]:
    results = () if response is None else response.results
    codes = {
        (topic.topic_name, each.partition_index): each.error_code for topic in results for each in topic.partitions
    }
    for tp, path in _wanted(call.request).items():
        if (code := codes.get(tp, ErrorCode.REQUEST_TIMED_OUT)) or tp not in call.unchanged:
            yield change("move", "topic", tp.topic, code, partition=tp.partition, directory=path)


def _wanted(request: AlterReplicaLogDirsRequest) -> dict[TopicPartition, str]:
    return {
        TopicPartition(topic.name, index): directory.path
        for directory in request.dirs
        for topic in directory.topics
        for index in topic.partitions
    }


@api(ApiKey.ALTER_REPLICA_LOG_DIRS, versions=(0, 2), audit=Audit(_audit))
def handle(call: Call[AlterReplicaLogDirsRequest]) -> AlterReplicaLogDirsResponse:
    broker, wanted = call.broker, _wanted(call.request)
    if broker.authorizer.authorize(call.connection, Operation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME):
        logs = broker.replica_manager.log_manager
        for tp, path in wanted.items():
            log = logs.get_log(tp, is_future=True) or logs.get_log(tp)
            if log is not None and log.parent_dir == long_path(path):
                call.unchanged.add(tp)
        results = broker.replica_manager.log_dir_moves.alter(wanted)
    else:
        results = dict.fromkeys(wanted, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
    topics: dict[str, list[AlterReplicaLogDirPartitionResult]] = {}
    for tp, code in results.items():
        topics.setdefault(tp.topic, []).append(
            AlterReplicaLogDirPartitionResult(partition_index=tp.partition, error_code=code)
        )
    return AlterReplicaLogDirsResponse(
        results=[
            AlterReplicaLogDirTopicResult(topic_name=name, partitions=partitions) for name, partitions in topics.items()
        ]
    )
