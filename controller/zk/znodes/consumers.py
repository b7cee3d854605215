"""Offsets of consumers that keep them in ZooKeeper: OffsetCommit and OffsetFetch of version 0."""

from __future__ import annotations

from odradek.controller.zk.ops import Code, SetData
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import ZnodeAccess
from odradek.log.topic_partition import TopicPartition


class ConsumerZnodes(ZnodeAccess):
    """`/consumers/<group>/offsets/<topic>/<partition>`, decimal text."""

    def consumer_offset(self, group: str, partition: TopicPartition) -> int | None:
        """The offset, or None if there is none. Raises ValueError for content that is no number."""
        found = self.read(paths.consumer_offset(group, partition))
        return None if found is None or found[0] is None else int(found[0])

    def set_consumer_offset(self, group: str, partition: TopicPartition, offset: int) -> None:
        path, data = paths.consumer_offset(group, partition), str(offset).encode()
        if not self._checked(SetData(path, data), Code.NO_NODE).ok:
            self.create_recursive(path, data, fail_if_exists=False)  # it may exist by now, also by a lost answer
            self._checked(SetData(path, data))
