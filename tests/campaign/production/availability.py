"""The conditions of an available cluster, and a timed wait for them."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.timer.polling import wait_until
from tests.campaign.production.deployment import READER, Deployment
from tests.support.cluster import CLOCK, Broker
from tests.support.secured import ALLOW, LITERAL
from tests.support.zookeeper import zookeeper_client

Condition = Callable[[], Sequence[object]]
"""Returns what is still missing; empty when the condition holds."""
_METADATA_VERSION = 9
_TOPIC, _DESCRIBE = 2, 8


def wait_for_all(
    conditions: Mapping[str, Condition], since_ms: int, limit_s: float, check: Callable[[], None] = lambda: None
) -> dict[str, float]:
    """Seconds from `since_ms` until each condition first held. Raises AssertionError if one exceeds the limit.

    `check` is called in every round, and raises if there is no point in waiting.
    """
    times: dict[str, float] = {}
    missing: dict[str, Sequence[object]] = {}

    def all_hold() -> bool:
        check()
        for name, condition in conditions.items():
            if name not in times:
                try:
                    missing[name] = condition()
                except (OSError, KazooException, KazooTimeoutError) as error:
                    missing[name] = [error]
                if not missing[name]:
                    times[name] = (CLOCK.monotonic_ms() - since_ms) / 1000
        return len(times) == len(conditions)

    wait_until(all_hold, CLOCK, since_ms + int(limit_s * 1000) - CLOCK.monotonic_ms(), 1000)
    late = [f"{name}: {len(items)} missing, such as {items[:5]}" for name, items in missing.items() if items]
    late += [f"{name}: took {seconds:.1f} s" for name, seconds in times.items() if seconds > limit_s]
    assert not late, f"not available within {limit_s} s: {'; '.join(late)}"
    return {name: times[name] for name in conditions}


class Observer:
    """Reads the cluster's state from ZooKeeper and from each broker."""

    def __init__(self, deployment: Deployment) -> None:
        self._deployment = deployment
        self._cluster = deployment.cluster

    def sessions(self) -> dict[int, int]:
        """The ZooKeeper session of each registered broker."""
        with zookeeper_client(self._cluster.zookeeper) as client:
            client.sync("/")
            ids = client.get_children("/brokers/ids")
            return {int(each): client.get(f"/brokers/ids/{each}")[1].ephemeralOwner for each in ids}

    def controller(self) -> Broker:
        with zookeeper_client(self._cluster.zookeeper) as client:
            return self._cluster.brokers[json.loads(client.get("/controller")[0])["brokerid"]]

    def unregistered(self) -> list[str]:
        """Every broker is registered in ZooKeeper, and knows the others and a controller."""
        expected = {broker.broker_id for broker in self._cluster.brokers}
        for broker in self._cluster.brokers:
            seen = self._deployment.call(broker, MetadataRequest(topics=[]), _METADATA_VERSION)
            ids = {each.node_id for each in seen.brokers}
            if ids != expected or seen.controller_id not in expected:
                return [f"broker {broker.broker_id} sees brokers {ids} and controller {seen.controller_id}"]
        return [f"/brokers/ids/{each}" for each in expected - set(self.sessions())]

    def under_replicated(self) -> list[str]:
        """Every partition, internal ones included, has a leader and a full ISR according to every broker."""
        for broker in self._cluster.brokers:
            if found := [
                f"{topic.name}-{each.partition_index}: leader {each.leader_id}, ISR {each.isr_nodes}"
                for topic in self._deployment.call(broker, MetadataRequest(topics=None), _METADATA_VERSION).topics
                for each in topic.partitions
                if each.leader_id < 0 or len(each.isr_nodes) < len(each.replica_nodes)
            ]:
                return found
        return []

    def unpropagated(self, name: str) -> list[str]:
        """A new topic and an ACL for it reach every broker, which shows that the controller and the watches work.

        A topic without an ACL must stay forbidden.
        """
        call, brokers = self._deployment.call, self._cluster.brokers
        controller = brokers[call(brokers[0], MetadataRequest(topics=[]), _METADATA_VERSION).controller_id]
        topic = CreatableTopic(name=name, num_partitions=1, replication_factor=2)
        (created,) = call(controller, CreateTopicsRequest(topics=[topic], timeout_ms=1000), 5).topics
        acl = AclCreation(
            resource_type=_TOPIC,
            resource_name=name,
            resource_pattern_type=LITERAL,
            principal=f"User:{READER}",
            host="*",
            operation=_DESCRIBE,
            permission_type=ALLOW,
        )
        call(controller, CreateAclsRequest(creations=[acl]), 3)
        request = MetadataRequest(topics=[MetadataRequestTopic(name=each) for each in (name, "__consumer_offsets")])
        missing = []
        for broker in brokers:
            errors = {each.name: each.error_code for each in call(broker, request, _METADATA_VERSION, READER).topics}
            assert errors["__consumer_offsets"] == ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"ACLs are ignored: {errors}"
            if errors[name]:
                missing.append(f"broker {broker.broker_id}: error {errors[name]}; creation: {created.error_code}")
        return missing
