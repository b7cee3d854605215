"""The operator at the admin client. Each order is sent once, whatever becomes of it."""

from __future__ import annotations

from random import Random

from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import decode_controller
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.alter_replica_log_dirs import (
    AlterReplicaLogDir,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirTopic,
)
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.operators.clients import SteppingClient
from tests.simulation.operators.model import Topic
from tests.simulation.operators.replicas import Replicas

_ORDER_MS = 200
_TOPIC_RESOURCE = 2
_SET, _DELETE = 0, 1
_NO_LIMIT, _HOUR, _DAY, _BOOLEAN = str(2**63 - 1), "3600000", "86400000", ("true", "false")
DECISIVE = {
    "cleanup.policy": ("compact", "compact", "delete", "compact,delete"),
    "min.insync.replicas": ("1", "1", "2", "2", "2", "3"),
    "delete.retention.ms": ("0", "200", "200", _DAY),
    "retention.ms": ("-1", "-1", "-1", "2000", _DAY),
    "retention.bytes": ("-1", "-1", "-1", "-1", "3000"),
}
"""Every topic has these, and they are changed most often."""
OTHERS = {
    "compression.type": ("producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"),
    "compression.gzip.level": ("1", "9"),
    "compression.lz4.level": ("1", "17"),
    "compression.zstd.level": ("1", "9"),
    "file.delete.delay.ms": ("0", "2000"),
    "flush.messages": ("1", _NO_LIMIT),
    "flush.ms": ("100", _NO_LIMIT),
    "follower.replication.throttled.replicas": ("*", ""),
    "leader.replication.throttled.replicas": ("*", ""),
    "index.interval.bytes": ("0", "4096"),
    "local.retention.bytes": ("1", "-2"),
    "local.retention.ms": ("1", "-2"),
    "max.compaction.lag.ms": ("500", _NO_LIMIT),
    "max.message.bytes": ("120", "1048588"),
    "message.downconversion.enable": _BOOLEAN,
    "message.format.version": ("2.8-IV1", "3.0-IV1"),
    "message.timestamp.after.max.ms": (_HOUR, _NO_LIMIT),
    "message.timestamp.before.max.ms": (_HOUR, _NO_LIMIT),
    "message.timestamp.difference.max.ms": (_HOUR, _NO_LIMIT),
    "message.timestamp.type": ("LogAppendTime", "CreateTime"),
    "min.cleanable.dirty.ratio": ("0", "0.9"),
    "min.compaction.lag.ms": ("400", "0"),
    "preallocate": _BOOLEAN,
    "segment.bytes": ("500", "2000"),
    "segment.index.bytes": ("24", "4096"),
    "segment.jitter.ms": ("200", "0"),
    "segment.ms": ("300", _NO_LIMIT),
}
"""These are also deleted again, which gives each broker its own default."""
UNCLEAN = "unclean.leader.election.enable"
"""It is set and deleted only at the end, when all brokers run."""
_LIMITS = [name for name in OTHERS if name.startswith(("max.message", "message.timestamp"))]
"""These are deleted at the end, so that the last records are accepted."""


def first_config(rng: Random) -> dict[str, str]:
    others = {name: values for name, values in OTHERS.items() if rng.random() < 0.05}
    return {name: rng.choice(values) for name, values in (DECISIVE | others).items()}


class Operator(SteppingClient):
    """Creates the topics, and then gives the kinds of orders that the seed has chosen."""

    def __init__(self, replicas: Replicas) -> None:
        super().__init__(replicas, "operator")
        self.is_prepared = False
        self.accepted: list[str] = []
        self._topics = list(replicas.topics.values())
        chances = {self._reassign: 0.6, self._elect: 0.6, self._move: 0.5, self._trim: 0.4, self._change_other: 0.8}
        self._orders = [self._change_policy, self._change_decisive]
        self._orders += [order for order, chance in chances.items() if self.rng.random() < chance]

    def pause_ms(self) -> int:
        return self.rng.randint(20, 500)

    def work(self) -> None:
        for topic in self._topics:
            self.until(lambda topic=topic: self._create(topic))
        self.is_prepared = True
        super().work()
        self.stopping = False
        for topic in self._topics:
            self.until(lambda topic=topic: self.alter(topic, {UNCLEAN: "true"}) or None)
            self.until(lambda topic=topic: self.alter(topic, dict.fromkeys((UNCLEAN, *_LIMITS))) or None)

    def step(self) -> None:
        self.rng.choice(self._orders)(self.rng.choice(self._topics))

    def _controller(self) -> int:
        node = self.cluster.zookeeper.nodes.get(paths.CONTROLLER)
        if node is None:
            raise ConnectionFailed("no controller")
        return decode_controller(node.data).broker_id

    def _noted(self, kind: str, what: str, code: int) -> bool:
        self.cluster.note(f"{what}: {ErrorCode.of(code).name}")
        assert code not in (ErrorCode.INVALID_CONFIG, ErrorCode.INVALID_REQUEST), f"{what} is refused"
        if not code:
            self.accepted.append(kind)
        return not code

    def _replica_count(self) -> int:
        return min(len(self.cluster.brokers), self.rng.choice((1, 2, 2, 3, 3, 3)))

    def _create(self, topic: Topic) -> bool | None:
        config, count = first_config(self.rng), self._replica_count()
        topic.will_have(config)
        configs = [CreatableTopicConfig(name=name, value=value) for name, value in config.items()]
        wanted = CreatableTopic(name=topic.tp.topic, num_partitions=1, replication_factor=count, configs=configs)
        [answer] = self.ask(self._controller(), CreateTopicsRequest(topics=[wanted], timeout_ms=2_000), 4).topics
        return self._noted("topics", f"create {topic} on {count} brokers with {config}", answer.error_code) or None

    def _reassign(self, topic: Topic) -> None:
        replicas = self.rng.sample(sorted(self.cluster.brokers), self._replica_count())
        wanted = ReassignablePartition(partition_index=0, replicas=None if self.rng.random() < 0.15 else replicas)
        topics = [ReassignableTopic(name=topic.tp.topic, partitions=[wanted])]
        answer = self.ask(
            self._controller(), AlterPartitionReassignmentsRequest(topics=topics, timeout_ms=_ORDER_MS), 0
        )
        code = answer.error_code or answer.responses[0].partitions[0].error_code
        self._noted("reassignments", f"reassign {topic} to {wanted.replicas}", code)

    def _elect(self, _: Topic) -> None:
        answer = self.ask(self._controller(), ElectLeadersRequest(topic_partitions=None, timeout_ms=_ORDER_MS), 2)
        self._noted("preferred elections", "elect preferred leaders", answer.error_code)

    def _move(self, topic: Topic) -> None:
        broker = self.cluster.brokers[self.rng.choice(topic.replicas)]
        path = self.rng.choice(broker.log_dirs)
        wanted = AlterReplicaLogDir(path=path, topics=[AlterReplicaLogDirTopic(name=topic.tp.topic, partitions=[0])])
        [answer] = self.ask(broker.id, AlterReplicaLogDirsRequest(dirs=[wanted]), 2).results[0].partitions
        self._noted("moves", f"move {topic} to {self.cluster.shown(path)}", answer.error_code)

    def _trim(self, topic: Topic) -> None:
        leader, offset = self.leader_of(topic), round(topic.end * self.rng.choice((0.1, 0.3, 0.6, 1)))
        topic.deleted_below = max(topic.deleted_below, offset)
        topics = [DeleteRecordsTopic(name=topic.tp.topic, partitions=[DeleteRecordsPartition(offset=offset)])]
        [answer] = self.ask(leader, DeleteRecordsRequest(topics=topics, timeout_ms=_ORDER_MS), 2).topics[0].partitions
        self._noted("DeleteRecords", f"delete {topic} below {offset}", answer.error_code)

    def _change_policy(self, topic: Topic) -> None:
        self.alter(topic, {"cleanup.policy": self.rng.choice(DECISIVE["cleanup.policy"])})

    def _change_decisive(self, topic: Topic) -> None:
        name = self.rng.choice(list(DECISIVE))
        self.alter(topic, {name: self.rng.choice(DECISIVE[name])})

    def _change_other(self, topic: Topic) -> None:
        """Sets some, and changes or deletes half of those that are set."""
        names = [*self.rng.sample(list(OTHERS), 2), *(each for each in topic.config if each in OTHERS)]
        self.alter(topic, {name: self.rng.choice((*OTHERS[name], None)) for name in names if self.rng.random() < 0.6})

    def alter(self, topic: Topic, changes: dict[str, str | None]) -> bool:
        """None deletes a config."""
        topic.will_have({name: value for name, value in changes.items() if value is not None})
        configs = [
            AlterableConfig(name=name, config_operation=_DELETE if value is None else _SET, value=value)
            for name, value in changes.items()
        ]
        resource = AlterConfigsResource(resource_type=_TOPIC_RESOURCE, resource_name=topic.tp.topic, configs=configs)
        broker = self.rng.choice([each.id for each in self.cluster.brokers.values() if each.serving] or [1])
        [answer] = self.ask(broker, IncrementalAlterConfigsRequest(resources=[resource]), 1).responses
        return self._noted("config changes", f"alter {topic} with {changes}", answer.error_code)
