"""Marks a topic's first `retention.ms` as risky where it would delete records.

Odradek's default retention also counts from a segment's last write, but one that is set counts only from the records'
timestamps. So even a longer one can delete imported records at once.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from odradek.client.offsets import EARLIEST, LATEST, find_offsets
from odradek.cluster_file.edits import Site
from odradek.cluster_file.sections.configs import ConfigEdit, is_built_in
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_metadata import TopicMetadata

if TYPE_CHECKING:
    from odradek.cluster_file.sections.configs import Described

_KEY = "retention.ms"
_RISK = "records whose timestamps are older than this may be deleted at once"


def mark_first_retentions(
    site: Site, edits: list[ConfigEdit], topics: Mapping[str, TopicMetadata], described: Mapping[str, Described]
) -> list[ConfigEdit]:
    """Return the same edits, with a risk on each first retention that a partition's first record has outlived."""
    now_ms = site.client.clock.wall_ms()
    limits = {
        TopicPartition(edit.name, number): max(0, now_ms - int(value))
        for edit in edits
        if (value := (edit.values.get(_KEY) or "").strip()).isdecimal() and is_built_in(described[edit.name].get(_KEY))
        for number in topics[edit.name].partitions
    }
    expiring = _topics_with_older_records(site, limits, topics)
    return [_marked(edit) if edit.name in expiring else edit for edit in edits]


def _topics_with_older_records(
    site: Site, limits: Mapping[TopicPartition, int], topics: Mapping[str, TopicMetadata]
) -> set[str]:
    """The topics with a partition that begins before its timestamp in `limits`, or whose leader does not say."""
    client = site.client
    starts, ends, recent = (
        find_offsets(client, client.clock, timestamps, 0, should_retry=lambda *_: False, topics=topics).found
        for timestamps in (dict.fromkeys(limits, EARLIEST), dict.fromkeys(limits, LATEST), limits)
    )
    known = starts.keys() & ends.keys() & recent.keys()
    return {tp.topic for tp in limits if tp not in known or starts[tp] < (ends[tp] if recent[tp] < 0 else recent[tp])}


def _marked(edit: ConfigEdit) -> ConfigEdit:
    drifts = (each._replace(risk=each.risk or _RISK) if each.attribute == _KEY else each for each in edit.drifts)
    return replace(edit, drifts=tuple(drifts))
