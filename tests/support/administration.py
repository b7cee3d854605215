"""Changes of a test cluster that return when every running broker has applied them.

An administrative response says only that the change is stored. Send a request yourself only to test its response.
"""

from __future__ import annotations

import uuid
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import ClusterMetadata, TopicMetadata
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.message import Request
from odradek.network.protocol.messages.alter_partition_reassignments import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.create_partitions import CreatePartitionsRequest, CreatePartitionsTopic
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from odradek.network.protocol.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from odradek.network.protocol.messages.describe_acls import DescribeAclsRequest
from odradek.network.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResource
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from odradek.network.protocol.messages.list_offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic
from odradek.network.protocol.messages.list_partition_reassignments import ListPartitionReassignmentsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.timer.clock import SystemClock
from tests.support.configs import BROKER, change_configs
from tests.support.polling import eventually

if TYPE_CHECKING:
    from tests.support.cluster import Broker

_CLOCK = SystemClock()
_TIMEOUT_MS = 60_000
_NO_ID = bytes(16)
_ANY = 1
_DYNAMIC_DEFAULT = 3
_MARKER = "producer.id.expiration.ms"


class Administration:
    """The operations of `Cluster` that wait. Each fails the test if the cluster refuses it."""

    @property
    def running(self) -> list[Broker]:
        raise NotImplementedError

    def create_topic(
        self,
        name: str | None = None,
        assignment: Sequence[Sequence[int]] = (),
        *,
        partitions: int = 1,
        replication_factor: int = 1,
        min_isr: int | None = None,
        configs: Mapping[str, str] | None = None,
    ) -> str:
        """Returns the name, when each partition has a leader and its running replicas are in sync.

        `assignment` has the brokers of each partition, the leader first, and replaces the two counts.
        """
        name = name or f"topic-{uuid.uuid4().hex[:12]}"
        configs = {**({} if min_isr is None else {"min.insync.replicas": str(min_isr)}), **(configs or {})}
        wanted = CreatableTopic(
            name=name,
            num_partitions=-1 if assignment else partitions,
            replication_factor=-1 if assignment else replication_factor,
            assignments=[
                CreatableReplicaAssignment(partition_index=number, broker_ids=list(ids))
                for number, ids in enumerate(assignment)
            ],
            configs=[CreatableTopicConfig(name=key, value=value) for key, value in configs.items()],
        )

        def created() -> Any:
            (result,) = self._ask_controller(CreateTopicsRequest(topics=[wanted], timeout_ms=_TIMEOUT_MS)).topics
            return "marked for deletion" not in (result.error_message or "") and result

        result = eventually(created, f"the deletion of the earlier {name}")
        _check(result)
        self._wait_for(name, "its id", lambda topic: result.topic_id in (_NO_ID, topic.topic_id))
        self.wait_topic(name, len(assignment) or partitions)
        self._wait_for(name, "its replicas in sync", lambda topic: all(map(self._in_sync, topic.partitions.values())))
        return name

    def add_partitions(self, topic: str, count: int) -> None:
        """`count` is the new total."""
        wanted = CreatePartitionsTopic(name=topic, count=count, assignments=None)
        _check(*self._ask_controller(CreatePartitionsRequest(topics=[wanted], timeout_ms=_TIMEOUT_MS)).results)
        self.wait_topic(topic, count)

    def wait_topic(self, topic: str, partitions: int) -> None:
        """Until the topic has so many partitions, each with a leader; for one that a command or client has created."""

        def is_led(found: TopicMetadata) -> bool:
            states = found.partitions.values()
            return len(states) == partitions and all(each.leader >= 0 and not each.error for each in states)

        self._wait_for(topic, f"{partitions} partitions with leaders", is_led)
        # In KRaft mode, Metadata names a leader before that broker has created its replica.
        # With tiered storage, a new leader first compares its log with the store.
        signs = {"process.roles", "odradek.remote.store"}
        late = [broker for broker in self.running if signs & broker.settings.keys()]
        eventually(lambda: all(_serves(broker, topic) for broker in late), f"the replicas of {topic}")

    def delete_topic(self, topic: str) -> None:
        """Also waits until the name is free, unless the deletion needs a broker that does not run."""
        partitions = _topic_on(self.running[0], topic).partitions.values()
        request = DeleteTopicsRequest(topic_names=[topic], timeout_ms=_TIMEOUT_MS)
        _check(*self._ask_controller(request, max_version=5).responses)
        self._wait_for(topic, "its deletion", lambda found: found.error is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        if self._running_ids().issuperset(replica for each in partitions for replica in each.replicas):
            again = CreatableTopic(name=topic, num_partitions=1, replication_factor=1)
            trial = CreateTopicsRequest(topics=[again], timeout_ms=_TIMEOUT_MS, validate_only=True)
            eventually(lambda: not self._ask_controller(trial).topics[0].error_code, f"the name {topic} to be free")

    def reassign(self, topic: str, partition: int, replicas: Sequence[int]) -> None:
        """Returns when the reassignment has ended."""
        wanted = ReassignablePartition(partition_index=partition, replicas=list(replicas))
        topics = [ReassignableTopic(name=topic, partitions=[wanted])]
        response = self._ask_controller(AlterPartitionReassignmentsRequest(topics=topics, timeout_ms=_TIMEOUT_MS))
        _check(response)
        _check(*response.responses[0].partitions)

        def is_moved(found: TopicMetadata) -> bool:
            state = found.partitions.get(partition)
            return state is not None and set(state.replicas) == set(replicas) and self._in_sync(state)

        def is_listed() -> bool:
            listed = self._ask_controller(ListPartitionReassignmentsRequest(topics=None, timeout_ms=_TIMEOUT_MS)).topics
            return (topic, partition) in {
                (each.name, one.partition_index) for each in listed for one in each.partitions
            }

        self._wait_for(topic, f"partition {partition} on {replicas}", is_moved)
        eventually(lambda: not is_listed(), f"the end of the reassignment of {topic}-{partition}")

    def elect(self, topic: str, partition: int) -> None:
        """Let the partition's first replica lead, as soon as it is in sync."""
        asked = [TopicPartitions(topic=topic, partitions=[partition])]
        request = ElectLeadersRequest(election_type=0, topic_partitions=asked, timeout_ms=_TIMEOUT_MS)

        def elected() -> Any:
            (result,) = self._ask_controller(request).replica_election_results[0].partition_result
            return result.error_code != ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE and result

        def is_led(found: TopicMetadata) -> bool:
            state = found.partitions.get(partition)
            return state is not None and state.leader == state.replicas[0]

        result = eventually(elected, f"the first replica of {topic}-{partition} in sync")
        if result.error_code != ErrorCode.ELECTION_NOT_NEEDED:
            _check(result)
        self._wait_for(topic, f"the preferred leader of partition {partition}", is_led)

    def alter_configs(self, kind: int, resource: str, values: Mapping[str, str | None]) -> None:
        """Set configs, and delete those that are None.

        DescribeConfigs reads most resources from ZooKeeper, so it does not show what a broker uses. It does for the
        broker's own configs, and changes arrive in order. So a cluster-wide default follows as a marker, with the value
        that is in force already, and is removed again.
        """
        owners = [broker for broker in self.running if (kind, resource) == (BROKER, str(broker.broker_id))]
        broker = (owners or self.running)[0]

        def call(request: Request, version: int) -> Any:
            return _call(broker, request, version)

        def wait_marked(is_marked: bool) -> None:
            self._everywhere(lambda each: (_marker(each).config_source == _DYNAMIC_DEFAULT) == is_marked, str(values))

        change_configs(call, kind, resource, values)
        assert _marker(broker).config_source > _DYNAMIC_DEFAULT, f"{_MARKER} is the marker, and must not be dynamic"
        change_configs(call, BROKER, "", {_MARKER: _marker(broker).value})
        wait_marked(True)
        change_configs(call, BROKER, "", {_MARKER: None})
        wait_marked(False)

    def create_acls(self, *acls: AclCreation) -> None:
        _check(*_call(self.running[0], CreateAclsRequest(creations=list(acls)), 3).results)
        self._everywhere(lambda broker: _acls_on(broker).issuperset(map(_key, acls)), "the new ACLs")

    def delete_acls(self, wanted: DeleteAclsFilter) -> int:
        """Returns how many matched."""
        (result,) = _call(self.running[0], DeleteAclsRequest(filters=[wanted]), 3).filter_results
        _check(result, *result.matching_acls)
        gone = {
            (each.resource_type, each.resource_name, each.pattern_type, *_rule(each)) for each in result.matching_acls
        }
        self._everywhere(lambda broker: gone.isdisjoint(_acls_on(broker)), "the removal of the ACLs")
        return len(gone)

    def _ask_controller(self, request: Request, max_version: int | None = None) -> Any:
        with ClusterClient([broker.address for broker in self.running], "test", _CLOCK) as client:
            return client.call_controller(request, 2 * _TIMEOUT_MS, max_version=max_version)

    def _running_ids(self) -> set[int]:
        return {broker.broker_id for broker in self.running}

    def _in_sync(self, partition: Any) -> bool:
        return partition.leader >= 0 and self._running_ids().intersection(partition.replicas) <= set(partition.isr)

    def _everywhere(self, holds: Callable[[Broker], bool], what: str | Callable[[], str]) -> None:
        eventually(lambda: all(map(holds, self.running)), what, ignoring=(OSError, ApiError))

    def _wait_for(self, topic: str, what: str, holds: Callable[[TopicMetadata], bool]) -> None:
        last: list[object] = []

        def sees(broker: Broker) -> bool:
            found = _topic_on(broker, topic)
            last[:] = [broker.broker_id, found]
            return holds(found)

        self._everywhere(sees, lambda: f"{topic}: {what}; the last broker that responded, and its state: {last}")


def _check(*results: Any) -> None:
    for result in results:
        assert not result.error_code, f"{ErrorCode.of(result.error_code).name}: {result.error_message}"


def _call(broker: Broker, request: Request, version: int) -> Any:
    connection = Connection(broker.host, broker.port, "test", _CLOCK, socket_timeout_ms=_TIMEOUT_MS)
    try:
        return connection.call(request, version, _TIMEOUT_MS)
    finally:
        connection.close()


def _topic_on(broker: Broker, topic: str) -> TopicMetadata:
    request = MetadataRequest(topics=[MetadataRequestTopic(name=topic)], allow_auto_topic_creation=False)
    return ClusterMetadata.of(_call(broker, request, 12)).topics[topic]


def _serves(broker: Broker, topic: str) -> bool:
    led = [number for number, each in _topic_on(broker, topic).partitions.items() if each.leader == broker.broker_id]
    asked = ListOffsetsTopic(
        name=topic, partitions=[ListOffsetsPartition(partition_index=n, timestamp=-1) for n in led]
    )
    found = _call(broker, ListOffsetsRequest(replica_id=-1, topics=[asked]), 7).topics
    return not any(each.error_code for entry in found for each in entry.partitions)


def _marker(broker: Broker) -> Any:
    own = DescribeConfigsResource(
        resource_type=BROKER, resource_name=str(broker.broker_id), configuration_keys=[_MARKER]
    )
    (result,) = _call(broker, DescribeConfigsRequest(resources=[own]), 4).results
    _check(result)
    return result.configs[0]


def _rule(acl: Any) -> tuple[object, ...]:
    return acl.principal, acl.host, acl.operation, acl.permission_type


def _key(acl: AclCreation) -> tuple[object, ...]:
    return acl.resource_type, acl.resource_name, acl.resource_pattern_type, *_rule(acl)


def _acls_on(broker: Broker) -> set[tuple[object, ...]]:
    """Those that its authorizer uses."""
    request = DescribeAclsRequest(
        resource_type_filter=_ANY, resource_name_filter=None, pattern_type_filter=_ANY,
        principal_filter=None, host_filter=None, operation=_ANY, permission_type=_ANY,
    )  # fmt: skip
    response = _call(broker, request, 3)
    _check(response)
    return {
        (each.resource_type, each.resource_name, each.pattern_type, *_rule(acl))
        for each in response.resources
        for acl in each.acls
    }
