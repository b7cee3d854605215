"""Holds for a coordinator that is loading its partition, or is about to. The key is that partition."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final

from odradek.broker.coordinators.ownership import Ownership
from odradek.broker.requests.checks.groups import may
from odradek.broker.requests.parking import Tests
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.controller.topic_names import OFFSETS_TOPIC
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import ApiKey

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext

_Named = Callable[[Call[Any]], Iterable[str]]
_MANY_GROUPS_VERSION: Final = 8


def _one(call: Call[Any]) -> Iterable[str]:
    return [call.request.group_id]


def _many(call: Call[Any]) -> Iterable[str]:
    return [each.group_id for each in call.request.groups]


def _committing(call: Call[Any]) -> Iterable[str]:
    """The group id of an OffsetCommit. Version 0 gives none, since it keeps offsets in ZooKeeper."""
    return _one(call) if call.version else ()


def _fetching(call: Call[Any]) -> Iterable[str]:
    return _many(call) if call.version >= _MANY_GROUPS_VERSION else _committing(call)


GROUP_APIS: Final[dict[int, tuple[Operation, _Named]]] = {
    **dict.fromkeys((ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP, ApiKey.LEAVE_GROUP), (Operation.READ, _one)),
    **dict.fromkeys((ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.SHARE_GROUP_HEARTBEAT), (Operation.READ, _one)),
    **dict.fromkeys((ApiKey.TXN_OFFSET_COMMIT, ApiKey.ALTER_SHARE_GROUP_OFFSETS), (Operation.READ, _one)),
    **dict.fromkeys((ApiKey.OFFSET_DELETE, ApiKey.DELETE_SHARE_GROUP_OFFSETS), (Operation.DELETE, _one)),
    ApiKey.OFFSET_COMMIT: (Operation.READ, _committing),
    ApiKey.OFFSET_FETCH: (Operation.DESCRIBE, _fetching),
    ApiKey.DESCRIBE_GROUPS: (Operation.DESCRIBE, lambda call: call.request.groups),
    ApiKey.CONSUMER_GROUP_DESCRIBE: (Operation.DESCRIBE, lambda call: call.request.group_ids),
    ApiKey.SHARE_GROUP_DESCRIBE: (Operation.DESCRIBE, lambda call: call.request.group_ids),
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: (Operation.DESCRIBE, _many),
    ApiKey.DELETE_GROUPS: (Operation.DELETE, lambda call: call.request.groups_names),
}
"""Each API has the permission that it needs on its groups. A classic Heartbeat succeeds during a load."""


def load_of(broker: BrokerContext, ownership: Ownership[Any], topic: str, number: int) -> Tests:
    """The cause of a hold for the load of a coordinator's partition; empty unless that load is under way."""
    tp = TopicPartition(topic, number)

    def has_ended() -> bool:
        if ownership.is_settled(number):
            return True
        if not broker.metadata_cache.contains(topic, number):
            # A LeaderAndIsr request that names a new topic takes a while, and another broker may finish it first.
            return topic not in broker.holds.named_topics
        partition = broker.replica_manager.partitions.get(tp)
        return partition is None or not partition.is_leader

    return {} if has_ended() else {tp: has_ended}


def load_of_groups(broker: BrokerContext, number: int) -> Tests:
    return load_of(broker, broker.group_coordinator.owned.ownership, OFFSETS_TOPIC, number)


def holds_for_groups(call: Call[Any]) -> bool:
    """Whether a request of `GROUP_APIS` is held."""
    broker, (operation, named) = call.broker, GROUP_APIS[call.header.api_key]
    if not broker.holds.max_ms:
        return False
    causes: dict[Any, Any] = {}
    for group_id in named(call):
        load = load_of_groups(broker, broker.group_coordinator.partition_for(group_id))
        if load and may(call, operation, ResourceType.GROUP, group_id, explicit=False):
            causes |= load
    if causes and call.header.api_key == ApiKey.TXN_OFFSET_COMMIT:
        name = call.request.transactional_id
        if not may(call, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, name, explicit=False):
            return False
    return broker.holds.hold(call.raw, causes, goes_stale=True)
