"""Keeps the positions of a copy from being ahead of their results.

A worker commits its results before its position, or with it. So the results lie below the high watermarks that were
read after the positions, but an open transaction of any other worker may still keep them from being copied.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from odradek.client.admin.open_transactions import LASTING_MS, name_holders
from odradek.copying.copier.rounds import Copier
from odradek.copying.inventory.model import Inventory
from odradek.copying.offsets import HIGH_WATERMARK, STABLE_END, offsets_at
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.timer.clock import pause

WAIT_MS = 20 * 60_000
"""Brokers abort a transaction after 15 minutes at most, unless they are told otherwise."""
_POLL_MS = 200


def behind(inventory: Inventory, copied: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
    """Return the inventory's high watermarks that the copy has not reached, among the partitions in `copied`."""
    marks = {each: topic.written[each.partition] for each, topic in inventory.partitions()}
    return {each: mark for each, mark in marks.items() if copied.get(each, mark) < mark}


def holders(source: ClusterClient, marks: Mapping[TopicPartition, int]) -> list[str]:
    """Return a sentence for each open transaction that has begun below one of these offsets."""
    return name_holders(source, _held(source, marks))


def copy_results(
    source: ClusterClient, copier: Copier, inventory: Inventory, wait_ms: int, note: Callable[[str], None]
) -> list[str]:
    """After a round, wait for the transactions that were open in the inventory, and copy what they have held back.

    Returns a sentence for each that is still open after `wait_ms`. `note` is told of those that last.
    """
    if not (marks := behind(inventory, copier.positions)):
        return []
    clock, began_ms, is_told = source.clock, source.clock.monotonic_ms(), False
    while (held := _held(source, marks)) and (waited_ms := clock.monotonic_ms() - began_ms) < wait_ms:
        if waited_ms >= LASTING_MS and not is_told:
            note(f"Waiting, since {'; '.join(name_holders(source, held))}.")
            is_told = True
        pause(clock, min(_POLL_MS, wait_ms - waited_ms))
    sentences = name_holders(source, held)
    copier.catch_up()
    return sentences if behind(inventory, copier.positions) else []


def _held(source: ClusterClient, marks: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
    """Return the stable offsets that are below their marks. A log that has been truncated waits for nothing."""
    stable = {each: end for each, end in offsets_at(source, marks, STABLE_END).found.items() if end < marks[each]}
    written = offsets_at(source, stable, HIGH_WATERMARK).found
    return {each: end for each, end in stable.items() if end < written.get(each, 0)}
