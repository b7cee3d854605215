"""The operator of tiered topics. Each order is sent once: whether it takes effect is for the judge to observe."""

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
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.tiered.clients import LEDGER, PARTITIONS, PASSING, TieredClient
from tests.simulation.tiered.judge import Judge

_ORDER_MS = 200
_TOPIC_RESOURCE = 2
_NO_COPIES = {"remote.log.copy.disable": "true", "local.retention.ms": "-2", "local.retention.bytes": "-2"}
_DISABLED = {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}


def topic_config(rng: Random, is_lossy: bool) -> dict[str, str]:
    local_ms, local_bytes = rng.choice(((200, -2), (700, -2), (-2, 1), (-2, 1_500)))
    total_ms, total_bytes = rng.choice(((-1, -1), (-1, -1), (3_500, -1), (-1, 7_000)))
    return {
        "remote.storage.enable": "true",
        "remote.log.copy.disable": "false",
        "local.retention.ms": str(local_ms),
        "local.retention.bytes": str(local_bytes),
        "retention.ms": str(total_ms),
        "retention.bytes": str(total_bytes),
        "unclean.leader.election.enable": str(is_lossy).lower(),
    }


class Operator(TieredClient):
    """Creates the topics, and then gives the kinds of orders that the seed has chosen."""

    def __init__(self, judge: Judge) -> None:
        super().__init__(judge, "operator")
        self.is_prepared = False
        orders = {self._reassign: 0.8, self._elect: 0.6, self._move: 0.3, self._trim: 0.4}
        orders |= {self._recreate: 0.4, self._disable: 0.25, self._stop_copies: 0.15}
        self._orders = [order for order, chance in orders.items() if self.rng.random() < chance] or [self._reassign]

    def pause_ms(self) -> int:
        return self.rng.randint(100, 900)

    def work(self) -> None:
        for topic in (LEDGER, PASSING):
            self.until(lambda topic=topic: self._create(topic) or None)
        self.is_prepared = True
        super().work()
        self.stopping = False
        self.until(lambda: self._create(PASSING) or None)
        for topic in (LEDGER, PASSING):
            if self.rng.random() < 0.5:
                self.until(lambda topic=topic: self._alter(topic, self.judge.configs[topic]) or None)

    def step(self) -> bool:
        if self.judge.topic_id(PASSING) is None:
            return self._create(PASSING)
        return self.rng.choice(self._orders)()

    def _controller(self) -> int:
        node = self.cluster.zookeeper.nodes.get(paths.CONTROLLER)
        if node is None:
            raise ConnectionFailed("no controller")
        return decode_controller(node.data).broker_id

    def _noted(self, what: str, code: int) -> bool:
        self.cluster.note(f"{what}: {ErrorCode.of(code).name}")
        if code in (ErrorCode.INVALID_CONFIG, ErrorCode.INVALID_REQUEST):
            raise AssertionError(f"{what} is refused")
        return not code

    def _create(self, topic: str) -> bool:
        if f"{paths.DELETE_TOPICS}/{topic}" in self.cluster.zookeeper.nodes:
            return False
        if self.judge.topic_id(topic) is not None:
            return True
        wanted = CreatableTopic(
            name=topic,
            num_partitions=sum(each.topic == topic for each in PARTITIONS),
            replication_factor=min(len(self.cluster.brokers), self.rng.choice((2, 3)) if topic == LEDGER else 2),
            configs=[CreatableTopicConfig(name=name, value=value) for name, value in self.judge.configs[topic].items()],
        )
        answer = self.ask(self._controller(), CreateTopicsRequest(topics=[wanted], timeout_ms=_ORDER_MS), 4)
        return self._noted(f"create {topic}", answer.topics[0].error_code)

    def _recreate(self) -> bool:
        request = DeleteTopicsRequest(topics=[DeleteTopicState(name=PASSING)], timeout_ms=_ORDER_MS)
        return self._noted(f"delete {PASSING}", self.ask(self._controller(), request, 6).responses[0].error_code)

    def _reassign(self) -> bool:
        """Not the topic that is recreated: as in Kafka, a log left on a former replica would block its successor."""
        brokers, (topic, partition) = sorted(self.cluster.brokers), PARTITIONS[0]
        replicas = self.rng.sample(brokers, min(len(brokers), self.rng.choice((2, 2, 3))))
        wanted = [ReassignablePartition(partition_index=partition, replicas=replicas)]
        request = AlterPartitionReassignmentsRequest(
            topics=[ReassignableTopic(name=topic, partitions=wanted)], timeout_ms=_ORDER_MS
        )
        return self._noted(
            f"move {topic}-{partition} to {replicas}", self.ask(self._controller(), request, 0).error_code
        )

    def _elect(self) -> bool:
        request = ElectLeadersRequest(topic_partitions=None, timeout_ms=_ORDER_MS)
        return self._noted("elect preferred leaders", self.ask(self._controller(), request, 2).error_code)

    def _move(self) -> bool:
        broker, (topic, partition) = self.cluster.brokers[self.any_broker()], self.any_partition()
        folder = self.rng.choice(broker.log_dirs)
        wanted = AlterReplicaLogDir(path=folder, topics=[AlterReplicaLogDirTopic(name=topic, partitions=[partition])])
        [answer] = self.ask(broker.id, AlterReplicaLogDirsRequest(dirs=[wanted]), 2).results[0].partitions
        return self._noted(f"move {topic}-{partition} to {self.cluster.shown(folder)}", answer.error_code)

    def _trim(self) -> bool:
        partition = self.any_partition()
        tree, leader, epoch = self.where(partition)
        tip = self.judge.tip_of(tree, leader, epoch)
        offset = 0 if tip is None else round(tip.end * self.rng.choice((0.1, 0.3, 0.6, 1)))
        wanted = [DeleteRecordsPartition(partition_index=partition.partition, offset=offset)]
        topics = [DeleteRecordsTopic(name=partition.topic, partitions=wanted)]
        answer = self.ask(leader.id, DeleteRecordsRequest(topics=topics, timeout_ms=_ORDER_MS), 2)
        return self._noted(f"delete {partition} below {offset}", answer.topics[0].partitions[0].error_code)

    def _disable(self) -> bool:
        return self._toggle(_DISABLED)

    def _stop_copies(self) -> bool:
        return self._toggle(_NO_COPIES)

    def _toggle(self, changes: dict[str, str]) -> bool:
        topic = self.any_partition().topic
        created = self.judge.configs[topic]
        return self._alter(topic, changes if created.items() <= self.judge.config(topic).items() else created)

    def _alter(self, topic: str, changes: dict[str, str]) -> bool:
        configs = [AlterableConfig(name=name, config_operation=0, value=value) for name, value in changes.items()]
        resource = AlterConfigsResource(resource_type=_TOPIC_RESOURCE, resource_name=topic, configs=configs)
        [answer] = self.ask(self.any_broker(), IncrementalAlterConfigsRequest(resources=[resource]), 1).responses
        return self._noted(f"alter {topic} with {list(changes.items())[:2]}", answer.error_code)
