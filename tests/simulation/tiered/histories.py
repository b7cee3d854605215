"""The model: every batch that a leader ever appended, as a tree. The history of a log is one path of it.

The model never forgets a batch, so it knows what a log holds below its local log start offset.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from odradek.log.partition.partition_log import PartitionLog
from odradek.log.records.batch import RecordBatch
from odradek.log.records.record import ControlType, marker_of
from odradek.log.remote.manifest import Manifest
from odradek.log.remote.store.layout import Place
from tests.support.batches import iter_batches


@dataclass(eq=False, slots=True)
class Node:
    """One batch, from offset `base` up to, but not including, `end`."""

    parent: Node | None
    batch: RecordBatch
    base: int
    end: int
    depth: int
    """The bytes of the path up to its end."""
    deepest: int
    """The same for the longest path through it."""
    is_released: bool = False
    """DeleteRecords or the disabling of tiering has allowed the log start offset to pass it."""
    was_uploaded: bool = False
    is_lost: bool = False
    """An unclean election or the disabling of tiering has removed it from the store."""

    def __repr__(self) -> str:
        return f"offsets {self.base}-{self.end - 1} of epoch {self.batch.partition_leader_epoch}"

    @property
    def is_abort(self) -> bool:
        return self.batch.is_control and marker_of(self.batch)[0].control_type == ControlType.ABORT

    @property
    def is_transactional_data(self) -> bool:
        return self.batch.is_transactional and not self.batch.is_control

    def follows(self, other: Node) -> bool:
        """A batch appended to a log whose history was all deleted may have no known parent."""
        return self.parent is other or (self.parent is None and self.base == other.end)


def path(tip: Node | None, start: int = 0) -> list[Node]:
    """The history up to `tip`, from the batch that holds offset `start` on."""
    nodes = []
    while tip is not None and tip.end > start:
        nodes.append(tip)
        tip = tip.parent
    return nodes[::-1]


def markers_of(nodes: Iterable[Node]) -> dict[Node, Node]:
    """For each transactional batch of a history, the marker that decides it, if there is one."""
    found: dict[Node, Node] = {}
    undecided: dict[int, list[Node]] = {}
    for node in nodes:
        if node.batch.is_control:
            found |= dict.fromkeys(undecided.pop(node.batch.producer_id, ()), node)
        elif node.batch.is_transactional:
            undecided.setdefault(node.batch.producer_id, []).append(node)
    return found


def shown(nodes: Iterable[Node], aborted: Iterable[tuple[int, int]]) -> Iterator[tuple[Node, bool]]:
    """Each transactional batch, and whether a consumer shows it, given (first offset, producer id) of the aborts."""
    pending, skipped = sorted(aborted, reverse=True), set()
    for node in nodes:
        while pending and pending[-1][0] < node.end:
            skipped.add(pending.pop()[1])
        if node.is_abort:
            skipped.discard(node.batch.producer_id)
        elif node.is_transactional_data:
            yield node, node.batch.producer_id not in skipped


@dataclass(eq=False)
class Tree:
    """One partition of one topic id."""

    place: Place
    config: Mapping[str, str]
    nodes: dict[bytes, Node] = field(default_factory=dict)
    """By content, which includes the offset and the leader epoch."""
    ending_at: dict[int, list[Node]] = field(default_factory=dict)
    tips: dict[int, Node | None] = field(default_factory=dict)
    """By leader epoch, the last batch that its leader was seen with."""
    manifest: Manifest | None = None
    stored: dict[Node, None] = field(default_factory=dict)
    """The batches of `manifest`, in order."""
    highest_remote_start: int = 0
    highest_log_start: int = 0

    def append(self, log: PartitionLog, batch: RecordBatch) -> None:
        """Followers append what is known already."""
        data = bytes(batch.view)
        if data in self.nodes:
            return
        parent = self.before(log, batch.base_offset)
        depth = len(data) + (0 if parent is None else parent.depth)
        node = self.nodes[data] = Node(parent, RecordBatch(data), batch.base_offset, batch.next_offset, depth, depth)
        self.ending_at.setdefault(node.end, []).append(node)
        self.tips[batch.partition_leader_epoch] = node
        while parent is not None and parent.deepest < depth:
            parent.deepest, parent = depth, parent.parent

    def before(self, log: PartitionLog, offset: int) -> Node | None:
        """The batch of the log's history that ends at `offset`."""
        candidates = self.ending_at.get(offset, [])[::-1]
        if offset == log.local_log_start_offset:  # a leader without its disk appends again in the same epoch
            candidates.sort(key=lambda each: each not in self.stored)
        epoch = epoch_at(log, offset - 1)
        of_epoch = [each for each in candidates if each.batch.partition_leader_epoch == epoch]
        # Below the log start offset a log has no epochs, so an empty one has no certain history.
        return next(iter(of_epoch or [each for each in candidates if self.may_expire(each, log)]), None)

    def tip(self, log: PartitionLog) -> Node | None:
        return self.before(log, log.log_end_offset)

    def follow_joins(self, log: PartitionLog) -> None:
        """As in Kafka, a follower cannot compare its records below the leader's log start offset, and appends to them
        even if an unclean election has replaced them. A crash can bring them back: then they are its history."""
        for one, following in pairwise(filter(None, local_nodes(self, log))):
            if log.log_start_offset < one.end and following.base <= self.highest_log_start:
                following.parent = one

    def may_expire(self, node: Node, log: PartitionLog) -> bool:
        return self.is_deletable(node, log.env.clock.wall_ms())

    def is_deletable(self, node: Node, now_ms: int) -> bool:
        """Whether there is a reason for the log start offset to pass the batch."""
        age_ms, size = int(self.config["retention.ms"]), int(self.config["retention.bytes"])
        is_expired = 0 <= age_ms < now_ms - node.batch.max_timestamp or 0 <= size <= node.deepest - node.depth
        return is_expired or node.is_released or node.is_lost

    def may_be_missing(self, node: Node, now_ms: int) -> bool:
        """Whether a log whose start offset is below the batch may find it in neither tier."""
        return node.is_lost or (node.end <= self.highest_remote_start and self.is_deletable(node, now_ms))

    def release_uploaded(self) -> None:
        for node in self.nodes.values():
            node.is_released |= node.was_uploaded


def local_nodes(tree: Tree, log: PartitionLog) -> list[Node | None]:
    """The batches in the log's files; None for one that nobody appended."""
    files = (Path(log.directory) / f"{each.base_offset:020}.log" for each in log.local.segments)
    data = b"".join(file.read_bytes() for file in files if file.exists())
    return [tree.nodes.get(bytes(batch.view)) for batch in iter_batches(memoryview(data))]


def epoch_at(log: PartitionLog, offset: int) -> int | None:
    """Without the cache's lock, which a killed or waiting thread may hold."""
    cache = log.leader_epoch_cache
    return max(
        (epoch for epoch, start in zip(cache._epochs, cache._starts, strict=True) if start <= offset), default=None
    )
