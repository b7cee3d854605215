"""What the console may change where `odradek.console.write` is true: each change as its user, by the protocol."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from odradek.broker.admin.configs import TOPIC_RESOURCE
from odradek.broker.console.api.resets import reset_offsets
from odradek.broker.console.api.topics import refuse_internal, visible_topic
from odradek.broker.console.question import Question, cluster_refused, outcome_unknown, refused
from odradek.broker.console.words import told
from odradek.client.admin import records
from odradek.client.admin.configs import alter_configs
from odradek.client.admin.topics import create_topic as create
from odradek.client.admin.topics import delete_topics, grow_topics
from odradek.log.topic_partition import TopicPartition
from odradek.network.client import group_offsets
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.delete_records import DeleteRecordsPartitionResult

if TYPE_CHECKING:
    from odradek.broker.console.room import Reader

TIMEOUT_MS = 5_000
MAX_CONFIGS = 50
MAX_PARTITIONS = 10_000
_REASONS: dict[int, str] = {
    ErrorCode.POLICY_VIOLATION: "Records can be deleted only if the topic's cleanup.policy includes delete.",
}


def create_topic(client: ClusterClient, question: Question) -> Any:
    """Create a topic. Without partitions or replicas it has the broker's defaults."""
    name = question.text("name", maximum=249)
    partitions = question.number("partitions", -1, low=-1, high=MAX_PARTITIONS)
    replicas = question.number("replicas", -1, low=-1, high=32_767)
    configs = [(key, str(value)) for key, value in question.map("configs", MAX_CONFIGS).items()]
    create(client, name, partitions, replicas, configs, timeout_ms=TIMEOUT_MS)
    return {}


def add_partitions(client: ClusterClient, question: Question) -> Any:
    """Grow a topic to a number of partitions."""
    name = question.text("topic")
    refuse_internal(name, "add partitions to")
    count = question.number("partitions", low=1, high=MAX_PARTITIONS)
    _check(*grow_topics(client, {name: count}, TIMEOUT_MS, patience_ms=TIMEOUT_MS)[0])
    return {}


def delete_topic(client: ClusterClient, question: Question) -> Any:
    """Delete a topic and all that is in it. The request must confirm its name."""
    name = question.text("name")
    _confirmed(question, name)
    _check(*delete_topics(client, [name], TIMEOUT_MS, patience_ms=TIMEOUT_MS)[0])
    return {}


def alter_config(client: ClusterClient, question: Question) -> Any:
    """Set one config of a topic, or reset it to its default."""
    name, value = question.text("key"), question.text("value", maximum=10_000)
    resets = bool(question.number("reset", 0, high=1))
    _check(*alter_configs(client, TOPIC_RESOURCE, question.text("topic"), [(name, None if resets else value)]))
    return {}


def delete_records(client: ClusterClient, question: Question) -> Any:
    """Delete a partition's records before an offset, or all with -1. The request must confirm the topic's name."""
    name = question.text("topic")
    _confirmed(question, name)
    number = question.number("partition", high=2**31 - 1)
    (result,) = _delete_before(client, name, [number], question.number("before", low=-1))
    _check(result.error_code, _REASONS.get(result.error_code))
    return {"first": result.low_watermark}


def empty_topic(client: ClusterClient, question: Question) -> Any:
    """Delete the records of all partitions, with one request for each leader. The topic's name must be confirmed."""
    name = question.text("topic")
    _confirmed(question, name)
    partitions = visible_topic(client, name)[1].partitions
    by_leader: dict[int, list[int]] = {}
    for number, partition in partitions.items():
        by_leader.setdefault(partition.leader, []).append(number)
    codes: dict[int, int] = dict.fromkeys(by_leader.pop(-1, ()), ErrorCode.LEADER_NOT_AVAILABLE)
    for numbers in by_leader.values():
        try:
            results = _delete_before(client, name, numbers, records.TO_THE_END)
        except (ApiError, OSError) as error:
            codes |= dict.fromkeys(numbers, error.code if isinstance(error, ApiError) else ErrorCode.REQUEST_TIMED_OUT)
        else:
            codes |= {each.partition_index: each.error_code for each in results if each.error_code}
    if codes:
        first, code = min(codes.items())
        text = f"Emptied {len(partitions) - len(codes)} of {len(partitions)} partitions."
        text += f" Partition {first}: {told(code, _REASONS.get(code))}"
        raise outcome_unknown(text) if ErrorCode.REQUEST_TIMED_OUT in codes.values() else cluster_refused(text)
    return {}


def _delete_before(
    client: ClusterClient, topic: str, numbers: list[int], offset: int
) -> list[DeleteRecordsPartitionResult]:
    """Send DeleteRecords for partitions that have one leader, and return their results."""
    call = partial(client.call_leader, topic, numbers[0], timeout_ms=TIMEOUT_MS + 2_000)
    return list(records.delete_records(call, {TopicPartition(topic, n): offset for n in numbers}, TIMEOUT_MS).values())


def delete_group(client: ClusterClient, question: Question) -> Any:
    """Delete a group without members, of any type, and its offsets. The request must confirm its name."""
    group = question.text("group")
    _confirmed(question, group)
    _check(group_offsets.delete_group(client, group), None)
    return {}


def _confirmed(question: Question, name: str) -> None:
    """Raise `Problem` unless a deletion confirms `name` and is not a repeated request.

    A repeated request gets here only if this broker does not know that the earlier one has succeeded.
    """
    if question.number("repeated", 0, high=1):
        raise cluster_refused("The deletion is not repeated, because it could hit newer data: check, and try again.")
    if question.text("confirm", "") != name:
        raise refused("The confirmation does not match the name: repeat the name to confirm.")


def _check(code: int, message: str | None) -> None:
    if code:
        raise ApiError(ErrorCode.of(code), message)


CHANGES: dict[str, Reader] = {
    "create-topic": create_topic,
    "add-partitions": add_partitions,
    "delete-topic": delete_topic,
    "alter-config": alter_config,
    "delete-records": delete_records,
    "empty-topic": empty_topic,
    "delete-group": delete_group,
    "reset-offsets": reset_offsets,
}
"""All of them, by the name under which the page asks for them."""
