"""Removes topics from the metadata cache whose deletion this broker was not told of.

The controller reports a deletion once. That request is lost if the controller fails or this broker's session expires
before it is sent, and the full metadata that follows does not mention the topic.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from odradek.broker.cluster.metadata_cache import MetadataCache, Partitions
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes.payloads import PayloadError
from odradek.log.topic_partition import TopicPartition
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.cluster.missed_deletions")

RETRY_MS = 1_000


class MissedDeletions:
    """Compares the cache with ZooKeeper, on `scheduler`, whenever the controller epoch or broker epoch changes."""

    def __init__(
        self,
        zk: ZkClient,
        cache: MetadataCache,
        scheduler: Scheduler,
        listeners: Sequence[Callable[[list[TopicPartition]], None]],
    ) -> None:
        self._zk = zk
        self._cache = cache
        self._scheduler = scheduler
        self._listeners = listeners
        self._epochs: tuple[int, int] | None = None

    def before_update(self, controller_epoch: int, broker_epoch: int) -> None:
        """Schedule a comparison with ZooKeeper if the controller epoch or the broker epoch has changed.

        Call this for each UpdateMetadata request, in their order, before the cache applies it.
        """
        previous, self._epochs = self._epochs, (controller_epoch, broker_epoch)
        if previous not in (None, self._epochs):
            self._schedule(self._epochs, self._cache.snapshot.topics, 0)

    def _schedule(self, epochs: tuple[int, int], cached: Mapping[str, Partitions], delay_ms: int) -> None:
        self._scheduler.schedule_once("missed topic deletions", partial(self._check, epochs, cached), delay_ms)

    def _check(self, epochs: tuple[int, int], cached: Mapping[str, Partitions]) -> None:
        if epochs != self._epochs:
            return  # a later check covers these topics
        existing = self._existing(epochs[0])
        if existing is None:
            self._schedule(epochs, cached, RETRY_MS)
            return
        deleted = self._cache.forget({name: each for name, each in cached.items() if name not in existing})
        if deleted:
            logger.info("topics were deleted without notice: %s", sorted({each.topic for each in deleted}))
            for listener in self._listeners:
                listener(deleted)

    def _existing(self, controller_epoch: int) -> set[str] | None:
        """The names of the topics in ZooKeeper.

        None if ZooKeeper fails, or if this broker's server lags and so may lack topics that exist.
        """
        try:
            stored = self._zk.controller_epoch()
            return None if stored is None or stored[0] < controller_epoch else self._zk.topic_names()
        except (ZkError, PayloadError) as error:
            logger.info("cannot check which topics still exist, will retry: %s", error)
            return None
