"""What the handlers of the group APIs share: authorization, and partitions by topic."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import filterfalse
from typing import Any, Final, TypeVar

from odradek.broker.cluster.metadata_cache import MetadataSnapshot
from odradek.broker.coordinators.groups.group import Group
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.registry import Call
from odradek.broker.security.authorization import NOT_ASKED, Operation, ResourceType, authorized_operations
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode

T = TypeVar("T")

_NONE: Final = ErrorCode.NONE
_READ: Final = Operation.READ
_GROUP: Final = ResourceType.GROUP
_TOPIC: Final = ResourceType.TOPIC


def may(call: Call[Any], operation: Operation, resource: ResourceType, name: str, *, explicit: bool = True) -> bool:
    """Whether the caller may do the operation on the resource. For `explicit`, see `Authorizer.authorize`."""
    authorizer = call.broker.authorizer
    return authorizer.allows_everything or authorizer.authorize(
        call.connection, operation, resource, name, explicit=explicit
    )


def require_group(call: Call[Any], operation: Operation, group_id: str) -> None:
    """Raise ApiError(GROUP_AUTHORIZATION_FAILED) unless the caller may do the operation on the group."""
    if not may(call, operation, _GROUP, group_id):
        raise ApiError(ErrorCode.GROUP_AUTHORIZATION_FAILED)


def topic_error(call: Call[Any], topic: str, operation: Operation = Operation.READ) -> ErrorCode:
    """TOPIC_AUTHORIZATION_FAILED unless the caller may do the operation on the topic; otherwise NONE."""
    if may(call, operation, _TOPIC, topic):
        return _NONE
    return ErrorCode.TOPIC_AUTHORIZATION_FAILED


def partition_error(call: Call[Any], partition: TopicPartition) -> ErrorCode:
    """UNKNOWN_TOPIC_OR_PARTITION for what the metadata does not have, or NONE."""
    if call.broker.metadata_cache.contains(partition.topic, partition.partition):
        return ErrorCode.NONE
    return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION


def partitions_of(topics: Iterable[Any]) -> Iterator[tuple[TopicPartition, Any]]:
    """The partitions of a request that commits offsets, with what it says of each."""
    for topic in topics:
        for partition in topic.partitions:
            yield TopicPartition(topic.name, partition.partition_index), partition


def sort_out(
    call: Call[Any], topics: Iterable[Any], snapshot: MetadataSnapshot | None = None
) -> tuple[dict[TopicPartition, Any], dict[TopicPartition, ErrorCode]]:
    """The partitions whose offsets the caller may commit, with what it says of each; and the errors of the others."""
    accepted: dict[TopicPartition, Any] = {}
    refused: dict[TopicPartition, ErrorCode] = {}
    for topic in topics:
        errors = commit_errors(call, topic.name, [each.partition_index for each in topic.partitions], snapshot)
        for name, partition in partitions_of((topic,)):
            if name.partition in errors:
                refused[name] = errors[name.partition]
            else:
                accepted[name] = partition
    return accepted, refused


def commit_errors(
    call: Call[Any], topic: str, indexes: Sequence[int], snapshot: MetadataSnapshot | None = None
) -> dict[int, ErrorCode]:
    """The errors, by index, of those partitions of a topic whose offsets the caller may not commit."""
    if indexes and not may(call, _READ, _TOPIC, topic):
        return dict.fromkeys(indexes, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    known = (snapshot or call.broker.metadata_cache.snapshot).topics.get(topic, ())
    errors = {}
    for index in filterfalse(known.__contains__, indexes):
        errors[index] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    return errors


def error_fields(error: ApiError | None) -> dict[str, Any]:
    """`error_code` and `error_message` of a part of a response; nothing for one without an error."""
    return {} if error is None else {"error_code": error.code, "error_message": str(error)}


def java_address(host: str) -> str:
    """A client's address as Java prints one without a resolved name, which is how Kafka stores it."""
    return f"/{host}"


def by_topic(partitions: Mapping[TopicPartition, T]) -> Iterable[tuple[str, list[tuple[int, T]]]]:
    """The entries grouped by topic, in order of first appearance."""
    grouped: dict[str, list[tuple[int, T]]] = {}
    for partition, value in partitions.items():
        grouped.setdefault(partition.topic, []).append((partition.partition, value))
    return grouped.items()


def is_group_busy(broker: BrokerContext, group_id: str) -> bool:
    """Whether another thread holds the group's lock, as it does throughout a large OffsetFetch.

    The result is a hint: the lock may be taken right afterwards.
    """
    return busy_group(broker, group_id) is not None


def busy_group(broker: BrokerContext, group_id: str) -> object | None:
    owned = broker.group_coordinator.owned
    group = owned.served(owned.partition_of(group_id), group_id)
    return group if group is not None and is_busy(group) else None


def is_busy(group: Group) -> bool:
    if group.lock.acquire(False):
        group.lock.release()
        return False
    return True


def group_operations(call: Call[Any], group_id: str) -> int:
    """The authorized operations of a group, if requested. With `kafka4` they include those on its configs."""
    if not call.request.include_authorized_operations:
        return NOT_ASKED
    bits = authorized_operations(call.broker.authorizer, call.connection, ResourceType.GROUP, group_id)
    if call.broker.features.has_kafka4:
        for operation in (Operation.DESCRIBE_CONFIGS, Operation.ALTER_CONFIGS):
            bits |= may(call, operation, ResourceType.GROUP, group_id, explicit=False) << operation
    return bits


def note_offsets(call: Call[Any], group_id: str, partitions: Iterable[TopicPartition]) -> None:
    """Note for the audit the offsets that the group has in these partitions, before the call changes them."""
    _, fetched = call.broker.group_coordinator.offsets.fetch(group_id, partitions)
    call.found |= {tp: each.value.offset for tp, each in fetched.items() if each.value.offset >= 0}
