"""What share groups need from the rest of the broker."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Protocol

from odradek.broker.config.share_settings import ShareSettings
from odradek.broker.coordinators.share.persister import Persister
from odradek.log.topic_partition import TopicPartition


class ShareServices(Protocol):
    """The broker's services for share groups.

    No method blocks or raises. Each calls its callback once, on any thread.
    """

    @property
    def max_size(self) -> int:
        """`group.share.max.size`."""

    @property
    def persister(self) -> Persister:
        """Where the state of share partitions is stored."""

    def settings_of(self, group_id: str) -> ShareSettings:
        """The settings that apply to the group now."""

    def find_deleted(self, topics: Mapping[bytes, str], on_done: Callable[[Collection[bytes]], None]) -> None:
        """Which of the topics, given as id to name, are certainly deleted.

        The metadata cache cannot tell: a broker may become a coordinator before it has heard of every topic.
        """

    def find_end_offsets(
        self, partitions: Collection[TopicPartition], on_done: Callable[[Mapping[TopicPartition, int]], None]
    ) -> None:
        """The high watermarks of those partitions whose leaders answer."""
