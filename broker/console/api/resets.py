"""Resetting a group's offsets: a preview, and then exactly the offsets that it showed."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from odradek.broker.console.api.topics import visible_topic
from odradek.broker.console.question import Question, cluster_refused
from odradek.broker.console.words import told
from odradek.client.groups.bookkeeping import is_bookkeeping
from odradek.client.groups.lag import partitions_of
from odradek.client.groups.offsets import Target, commit_offsets, committed_offsets, new_offsets
from odradek.client.groups.share_offsets import progress_of, set_start_offsets, start_offsets
from odradek.client.groups.view import view
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError, ErrorCode

_ENDS = ("to_earliest", "to_latest")
_WITH_VALUE = ("to_offset", "to_datetime", "shift_by")
_MAX_TOPICS = 10_000
_MAX_PARTITIONS = 100_000


def reset_offsets(client: ClusterClient, question: Question) -> Any:
    """Rows of partition, old offset, new offset and topic, for one topic or else all that the group has offsets in.

    With `execute`, they are set. The `previewed` offsets, by topic and partition, then replace the target: a shift
    that is sent again does not move the group twice.
    """
    group = question.text("group")
    kind = question.one_of("target", (*_ENDS, *_WITH_VALUE))
    target = Target(kind, 0 if kind in _ENDS else question.number("value", low=-(2**63) if kind == "shift_by" else 0))
    found = view(client, group)
    if found.state not in ("Empty", "Dead"):
        raise cluster_refused(f"The group is {found.state}: stop its consumers before you reset its offsets.")
    if found.is_share:
        committed = start_offsets(progress_of(client, group))
    else:
        committed = committed_offsets(client, group, is_bookkeeping)
    if not found.exists and not committed:
        raise cluster_refused("The group no longer exists, so its offsets are not reset.")
    offsets = _previewed(question, committed) or _planned(client, question.text("topic", ""), committed, target)
    if question.number("execute", 0, high=1):
        (set_start_offsets if found.is_share else _commit)(client, group, offsets)
    return {"offsets": [[tp.partition, committed.get(tp), offset, tp.topic] for tp, offset in sorted(offsets.items())]}


def _planned(
    client: ClusterClient, topic: str, committed: Mapping[TopicPartition, int], target: Target
) -> dict[TopicPartition, int]:
    topics = {topic} if topic else {tp.topic for tp in committed}
    seen = visible_topic(client, topic)[0] if topic else client.metadata(sorted(topics))
    partitions = [tp for tp in partitions_of(seen, topics) if tp in committed or not target.is_relative]
    if not partitions:
        raise cluster_refused(f"Nothing to reset: the group has no offsets in {topic or 'any topic'}.")
    return new_offsets(client, partitions, committed, target)


def _previewed(question: Question, committed: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
    """The preview's new offsets. Raises `Problem` if the group is neither there nor where the preview found it."""
    found = {}
    for each in question.objects("previewed", _MAX_TOPICS):
        before, offsets = each.map("before", _MAX_PARTITIONS), each.map("offsets", _MAX_PARTITIONS)
        for number in offsets:
            partition = Question({"partition": number}).number("partition", high=2**31 - 1)
            tp = TopicPartition(each.text("topic"), partition)
            found[tp] = Question(offsets).number(number)
            if committed.get(tp) not in (before.get(number), found[tp]):
                raise cluster_refused(f"The group's offset in {tp} has changed since the preview: preview again.")
    return found


def _commit(client: ClusterClient, group: str, offsets: Mapping[TopicPartition, int]) -> None:
    codes = commit_offsets(client, group, offsets)
    if ErrorCode.REQUEST_TIMED_OUT in codes:
        raise ApiError(ErrorCode.REQUEST_TIMED_OUT)
    if codes:
        raise cluster_refused(f"Reset {len(offsets) - len(codes)} of {len(offsets)} partitions. {told(codes[0])}")
