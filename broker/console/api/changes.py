"""What the console may change where `odradek.console.write` is true: each change as its user, by the protocol."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from odradek.broker.admin.configs import TOPIC_RESOURCE
from odradek.broker.console.api.question import Question, cluster_refused, refused
from odradek.client._configs import alter_configs
from odradek.client._topics import create_topic as create
from odradek.client.errors import CommandError
from odradek.client.group_offsets import Target, commit_offsets, committed_offsets, new_offsets
from odradek.client.group_view import view
from odradek.client.share_offsets import progress_of, set_start_offsets, start_offsets
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import GROUP_COORDINATOR, ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.delete_groups import DeleteGroupsRequest
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsPartitionResult,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest, DeleteTopicState

if TYPE_CHECKING:
    from odradek.broker.console.room import Reader

TIMEOUT_MS = 5_000
MAX_CONFIGS = 50
MAX_PARTITIONS = 10_000
_TARGETS = ("to_earliest", "to_latest", "to_offset", "to_datetime", "shift_by")
_ALL = -1
_REASONS: dict[int, str] = {
    ErrorCode.POLICY_VIOLATION: "Records can be deleted only if the topic's cleanup.policy includes delete.",
    ErrorCode.NON_EMPTY_GROUP: "The group has members: stop its consumers before you delete it.",
}


def create_topic(client: ClusterClient, question: Question) -> Any:
    """A new topic. Without partitions or replicas it has the broker's defaults."""
    name = question.text("name", maximum=249)
    partitions = question.number("partitions", -1, low=-1, high=MAX_PARTITIONS)
    replicas = question.number("replicas", -1, low=-1, high=32_767)
    configs = [(key, str(value)) for key, value in question.map("configs", MAX_CONFIGS).items()]
    try:
        create(client, name, partitions, replicas, configs, timeout_ms=TIMEOUT_MS)
    except ApiError as error:
        _check(error.code, error.message)
    return {}


def delete_topic(client: ClusterClient, question: Question) -> Any:
    """A topic and all that is in it; its name is given twice."""
    name = question.text("name")
    _confirmed(question, name)
    request = DeleteTopicsRequest(
        topics=[DeleteTopicState(name=name)], topic_names=[name], timeout_ms=TIMEOUT_MS
    )  # fmt: skip
    (result,) = client.call_controller(request).responses
    _check(result.error_code, result.error_message)
    return {}


def alter_config(client: ClusterClient, question: Question) -> Any:
    """One key of one topic; without a value it goes back to its default."""
    name, value = question.text("key"), question.text("value", maximum=10_000)
    resets = bool(question.number("reset", 0, high=1))
    _check(*alter_configs(client, TOPIC_RESOURCE, question.text("topic"), [(name, None if resets else value)]))
    return {}


def delete_records(client: ClusterClient, question: Question) -> Any:
    """The records of one partition before an offset, -1 for all that there are; the topic's name is given twice."""
    name = question.text("topic")
    _confirmed(question, name)
    number = question.number("partition", high=2**31 - 1)
    (result,) = _delete_before(client, name, [number], question.number("before", low=-1))
    _check(result.error_code, _REASONS.get(result.error_code))
    return {"first": result.low_watermark}


def empty_topic(client: ClusterClient, question: Question) -> Any:
    """The records of all partitions, with one request for each leader; the topic's name is given twice."""
    name = question.text("topic")
    _confirmed(question, name)
    partitions = _described(client, name).partitions
    by_leader: dict[int, list[int]] = {}
    for number, partition in partitions.items():
        by_leader.setdefault(partition.leader, []).append(number)
    failures = dict.fromkeys(by_leader.pop(-1, ()), _told(ErrorCode.LEADER_NOT_AVAILABLE, "It has no leader."))
    for numbers in by_leader.values():
        try:
            results = _delete_before(client, name, numbers, _ALL)
        except (ApiError, OSError) as error:
            failures |= dict.fromkeys(numbers, str(error))
        else:
            codes = {each.partition_index: each.error_code for each in results if each.error_code}
            failures |= {number: _told(code, _REASONS.get(code)) for number, code in codes.items()}
    if failures:
        emptied, first = len(partitions) - len(failures), min(failures)
        raise cluster_refused(
            f"Emptied {emptied} of {len(partitions)} partitions. Partition {first}: {failures[first]}"
        )
    return {}


def _delete_before(
    client: ClusterClient, topic: str, numbers: list[int], offset: int
) -> list[DeleteRecordsPartitionResult]:
    """The partitions have one leader."""
    partitions = [DeleteRecordsPartition(partition_index=number, offset=offset) for number in numbers]
    request = DeleteRecordsRequest(
        topics=[DeleteRecordsTopic(name=topic, partitions=partitions)], timeout_ms=TIMEOUT_MS
    )  # fmt: skip
    (answered,) = client.call_leader(topic, numbers[0], request, TIMEOUT_MS + 2_000).topics
    return list(answered.partitions)


def delete_group(client: ClusterClient, question: Question) -> Any:
    """A group without members, of any type, and its offsets; its name is given twice."""
    group = question.text("group")
    _confirmed(question, group)
    try:
        (result,) = client.call_coordinator(group, GROUP_COORDINATOR, DeleteGroupsRequest(groups_names=[group])).results
    except ApiError as error:
        raise cluster_refused(_told(error.code, None)) from None
    _check(result.error_code, _REASONS.get(result.error_code))
    return {}


def reset_offsets(client: ClusterClient, question: Question) -> Any:
    """Where a group without members goes on in one topic; `execute` 0 only says where that would be."""
    group, topic = question.text("group"), question.text("topic")
    target = Target(question.one_of("target", _TARGETS), question.number("value", 0, low=-(2**63)))
    found = view(client, group)
    if found.state not in ("Empty", "Dead"):
        raise cluster_refused(f"The group is {found.state}: stop its consumers before you reset its offsets.")
    partitions = [TopicPartition(topic, number) for number in _described(client, topic).partitions]
    execute = question.number("execute", 0, high=1)
    try:
        committed = start_offsets(progress_of(client, group)) if found.is_share else committed_offsets(client, group)
        if target.kind == "shift_by":
            partitions = [tp for tp in partitions if tp in committed]
        offsets = new_offsets(client, partitions, committed, target)
        if execute and found.is_share:
            set_start_offsets(client, group, offsets)
    except CommandError as error:
        raise cluster_refused(str(error)) from None
    if execute and not found.is_share:
        for code in commit_offsets(client, group, offsets):
            _check(code, None)
    return {"offsets": [[tp.partition, committed.get(tp), offset] for tp, offset in sorted(offsets.items())]}


def _described(client: ClusterClient, topic: str) -> TopicMetadata:
    known = client.metadata([topic]).topics.get(topic)
    if known is None or known.error is not ErrorCode.NONE:
        raise cluster_refused("The topic does not exist, or you are not authorized to describe it.")
    return known


def _confirmed(question: Question, name: str) -> None:
    if question.text("confirm", "") != name:
        raise refused("the confirmation does not match the name; repeat the name to confirm")


def _check(code: int, message: str | None) -> None:
    if code:
        raise cluster_refused(_told(code, message))


def _told(code: int, message: str | None) -> str:
    error = ErrorCode.of(code)
    return f"{message or error.message} ({error.name})"


CHANGES: dict[str, Reader] = {
    "create-topic": create_topic,
    "delete-topic": delete_topic,
    "alter-config": alter_config,
    "delete-records": delete_records,
    "empty-topic": empty_topic,
    "delete-group": delete_group,
    "reset-offsets": reset_offsets,
}
"""All of them, by the name under which the page asks for them."""
