"""ISR change and log directory notifications, producer id blocks and `/feature`."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from odradek.controller.zk.ops import Code, Delete, SetData
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import ZnodeAccess
from odradek.controller.zk.znodes.payloads import (
    FeatureZnode,
    ProducerIdBlock,
    decode_feature,
    decode_log_dir_event,
    decode_partitions,
    decode_producer_id_block,
    encode_feature,
    encode_log_dir_event,
    encode_producer_id_block,
)
from odradek.log.topic_partition import TopicPartition

PRODUCER_ID_BLOCK_SIZE = 1000
_MAX_PRODUCER_ID = 2**63 - 1


class ProducerIdsExhaustedError(Exception):
    """All 64-bit producer ids have been given out."""


class NotificationZnodes(ZnodeAccess):
    """Typed access to notifications, producer id blocks and features."""

    def isr_change_names(self) -> list[str]:
        """Names of the pending ISR change notifications. Arms the child watch if a handler is registered.

        They are from leaders that write their states themselves: Kafka's or an earlier release's, below protocol 2.7.
        """
        return sorted(self.children(paths.ISR_CHANGES))

    def isr_changes(self, names: Sequence[str]) -> list[TopicPartition]:
        """The partitions that these notifications name, each once."""
        found = self.read_all([f"{paths.ISR_CHANGES}/{name}" for name in names])
        changed: dict[TopicPartition, None] = {}
        for item in found:
            if item is not None:
                changed.update(dict.fromkeys(decode_partitions(item[0])))
        return list(changed)

    def delete_isr_changes(self, names: Sequence[str], fence: int) -> None:
        self.fenced([Delete(f"{paths.ISR_CHANGES}/{name}") for name in names], fence)

    def propagate_log_dir_failure(self, broker_id: int) -> None:
        """Tell the controller that a log directory of this broker failed."""
        self.create_sequential(f"{paths.LOG_DIR_EVENTS}/{paths.LOG_DIR_EVENT_PREFIX}", encode_log_dir_event(broker_id))

    def log_dir_event_names(self) -> list[str]:
        """Names of the pending log directory events. Arms the child watch if a handler is registered."""
        return sorted(self.children(paths.LOG_DIR_EVENTS))

    def log_dir_event_brokers(self, names: Sequence[str]) -> set[int]:
        """The brokers that these events name."""
        found = self.read_all([f"{paths.LOG_DIR_EVENTS}/{name}" for name in names])
        brokers = {decode_log_dir_event(item[0]) for item in found if item is not None}
        return {broker for broker in brokers if broker is not None}

    def delete_log_dir_events(self, names: Sequence[str], fence: int) -> None:
        self.fenced([Delete(f"{paths.LOG_DIR_EVENTS}/{name}") for name in names], fence)

    def allocate_producer_id_block(self, broker_id: int, lowest: int = 0) -> ProducerIdBlock:
        """Take the next block of producer ids for `broker_id`, skipping the ids below `lowest`.

        Raises `ProducerIdsExhaustedError`, and `PayloadError` if the znode cannot be read. An answer lost on the way
        skips a block, which is harmless.
        """
        while True:
            found = self.read(paths.PRODUCER_ID_BLOCK)
            if found is None:
                self.create_recursive(paths.PRODUCER_ID_BLOCK, None, fail_if_exists=False)
                continue
            current = decode_producer_id_block(found[0])
            first = max(lowest, 0 if current is None else current.last + 1)
            if current is not None and current.last > _MAX_PRODUCER_ID - PRODUCER_ID_BLOCK_SIZE:
                raise ProducerIdsExhaustedError(f"no producer ids left after {current.last}, the last allocated id")
            block = ProducerIdBlock(broker_id, first, first + PRODUCER_ID_BLOCK_SIZE - 1)
            write = SetData(paths.PRODUCER_ID_BLOCK, encode_producer_id_block(block), found[1].version)
            if self._checked(write, Code.BAD_VERSION, Code.NO_NODE).ok:
                return block

    def feature(self) -> tuple[FeatureZnode, int] | None:
        """`/feature` and its version (the finalized features epoch). Arms the watch; raises `PayloadError`."""
        found = self.read(paths.FEATURE)
        return None if found is None else (decode_feature(found[0]), found[1].version)

    def create_feature(self, feature: FeatureZnode) -> None:
        """Create `/feature`, unless it exists."""
        self.create_recursive(paths.FEATURE, encode_feature(feature), fail_if_exists=False)

    def update_feature(self, change: Callable[[FeatureZnode], FeatureZnode], fence: int) -> int:
        """Replace `/feature` by what `change` makes of it, as `update` does, and return its version."""

        def changed(data: bytes | None) -> bytes | None:
            current = decode_feature(data)
            wanted = change(current)
            return data if wanted == current else encode_feature(wanted)

        return self.update(paths.FEATURE, changed, fence)
