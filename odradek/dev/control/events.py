"""Real events in a running local cluster. Each function returns when its event has taken effect.

They raise CommandError, OSError and ApiError.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from odradek.client.admin.open_transactions import describe_transaction
from odradek.client.admin.replicas import elect_leaders, reassign
from odradek.client.errors import CommandError
from odradek.client.groups.view import GroupView, view
from odradek.client.refusals import check_code
from odradek.client.transaction import Transaction, TransactionError
from odradek.dev.cluster.brokers import DevCluster
from odradek.dev.cluster.topics import client_of
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import GROUP_COORDINATOR, ClusterClient
from odradek.network.client.cluster_metadata import PartitionMetadata
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from odradek.network.protocol.messages.leave_group import LeaveGroupRequest, MemberIdentity
from odradek.network.protocol.messages.share_group_heartbeat import ShareGroupHeartbeatRequest
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

_TIMEOUT_MS = 30_000
_LOOK_MS = 10
_LEAVING_EPOCH = -1


def leader(cluster: DevCluster, clock: Clock, topic: str, partition: int) -> int:
    """The leader on which the active brokers agree, once it is one of them."""
    return _settled(cluster, clock, topic, partition, lambda _: True, "has no running leader").leader


def move_leader(cluster: DevCluster, clock: Clock, topic: str, partition: int, to: int | None) -> int:
    """Make `to`, or another in-sync replica, the preferred leader and elect it. Returns the new leader.

    The leader does not drain first, so that clients meet the errors that they would meet on Kafka.
    """
    found = _settled(cluster, clock, topic, partition, lambda _: True, "has no running leader")
    others = [each for each in found.replicas if each != found.leader and cluster.broker(each).is_active]
    if to == found.leader:
        return found.leader
    if to is None and not others:
        raise CommandError(f"{topic}-{partition} has no other replica on a running broker")
    if to is not None and to not in others:
        raise CommandError(f"broker {to} is not running, or has no replica of {topic}-{partition}")
    target = min(others, key=lambda each: each not in found.isr) if to is None else to
    _settled(cluster, clock, topic, partition, lambda now: target in now.isr, f"is not in sync on broker {target}")
    order = [target, *(each for each in found.replicas if each != target)]
    with client_of(cluster) as client:
        moved = TopicPartition(topic, partition)
        check_code(*reassign(client, {moved: order}, _TIMEOUT_MS)[moved], str(moved))

        def is_elected(now: PartitionMetadata) -> bool:
            if now.leader != target:
                elect_leaders(client, [moved], timeout_ms=_TIMEOUT_MS, drains=False)
            return now.leader == target

        return _settled(cluster, clock, topic, partition, is_elected, f"is not led by broker {target}").leader


def _settled(
    cluster: DevCluster,
    clock: Clock,
    topic: str,
    partition: int,
    condition: Callable[[PartitionMetadata], bool],
    failure: str,
) -> PartitionMetadata:
    active = [each for each in cluster.brokers if each.is_active]
    views: list[PartitionMetadata] = []

    def is_settled() -> bool:
        views.clear()
        for broker in active:
            with cluster.client([broker], _TIMEOUT_MS) as client:
                found = client.metadata([topic]).topics.get(topic)
            if found is not None and partition in found.partitions:
                views.append(found.partitions[partition])
        if not views:
            raise CommandError(f"there is no partition {topic}-{partition}" if active else "no broker is running")
        agree = [each.leader for each in views] == [views[0].leader] * len(active)
        return agree and views[0].leader in [each.broker_id for each in active] and condition(views[0])

    if not wait_until(is_settled, clock, _TIMEOUT_MS, _LOOK_MS):
        raise CommandError(f"{topic}-{partition} {failure} after {_TIMEOUT_MS // 1000} s")
    return views[0]


def coordinator(cluster: DevCluster, clock: Clock, group: str) -> int:
    """The group's coordinator, once that is an active broker."""
    with client_of(cluster) as client:

        def is_active() -> bool:
            return cluster.broker(client.coordinator(group, refresh=True).id).is_active

        if not wait_until(is_active, clock, _TIMEOUT_MS, _LOOK_MS):
            raise CommandError(f"group {group} has no running coordinator after {_TIMEOUT_MS // 1000} s")
        return client.coordinator(group).id


def rebalance(cluster: DevCluster, clock: Clock, group: str) -> None:
    """Start a rebalance that moves partitions. A share group has no such step, so its members are removed."""
    broker = cluster.broker(coordinator(cluster, clock, group))
    with client_of(cluster) as client:
        found = view(client, group)
        if not found.members:
            raise CommandError(f"group {group} has no members")
        if not broker.ask("rebalance", group):
            remove_members(client, found)


def remove_member(cluster: DevCluster, clock: Clock, group: str, member_id: str) -> None:
    """Remove a member from its group, as the end of its session does. Nothing happens if there is no such member."""
    with client_of(cluster) as client:
        found = view(client, group)
        remove_members(client, replace(found, members=[each for each in found.members if each.member_id == member_id]))


def remove_members(client: ClusterClient, group: GroupView) -> None:
    """Leave the group in the name of each member."""
    name = group.group_id
    for member in group.members:
        requests = {
            "share": ShareGroupHeartbeatRequest(group_id=name, member_id=member.member_id, member_epoch=_LEAVING_EPOCH),
            "consumer": ConsumerGroupHeartbeatRequest(
                group_id=name, member_id=member.member_id, member_epoch=_LEAVING_EPOCH
            ),
        }
        identity = MemberIdentity(member_id=member.member_id, group_instance_id=member.instance_id)
        request = requests.get(group.group_type) or LeaveGroupRequest(group_id=name, members=[identity])
        code = client.call_coordinator(name, GROUP_COORDINATOR, request).error_code
        if code != ErrorCode.UNKNOWN_MEMBER_ID:
            check_code(code, None, f"group {name}")


def fence(cluster: DevCluster, clock: Clock, transactional_id: str) -> None:
    """Take the id over as a new producer would, which aborts its open transaction."""
    with client_of(cluster) as client:
        found = describe_transaction(client, transactional_id)
        check_code(found.error_code, None, f"transactional id {transactional_id}")
        try:
            Transaction(client, clock, transactional_id, _TIMEOUT_MS).begin(found.transaction_timeout_ms)
        except TransactionError as error:
            raise CommandError(str(error)) from None
