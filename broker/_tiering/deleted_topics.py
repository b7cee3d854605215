"""Removes deleted topics from the store.

The controller compares the store with ZooKeeper. So a deletion needs no leader and no record, survives an outage of the
store, and also covers what a deposed leader writes late.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator

from odradek.broker._tiering.jobs import JobPool
from odradek.broker._tiering.retries import Retries
from odradek.broker._tiering.settings import TieringSettings
from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.controller.controller import Controller
from odradek.controller.zk.access import expect
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Check, Multi
from odradek.controller.zk.paths import CONTROLLER_EPOCH
from odradek.log._remote.layout import data_prefix, id_text, places, topics_with_data
from odradek.log._remote.remote_logs import RemoteLogs
from odradek.log._remote.sweep import Grace, delete_keys
from odradek.timer.clock import Clock

logger = logging.getLogger("broker.tiering")


def existing_topic_ids(zk: ZkClient, controller: Controller) -> set[bytes] | None:
    """The ids of all topics that existed before the call; None if some topic has no id yet. Raises `ZkError`."""
    # A write passes through ZooKeeper's leader, so the reads after it are not those of a server that lags.
    fence = Multi((Check(CONTROLLER_EPOCH, controller.context.epoch_zk_version),))
    expect(zk.session.submit([fence])[0], CONTROLLER_EPOCH)
    ids = [znode.topic_id for znode in zk.topics(zk.topic_names()).values()]
    return None if None in ids else set(filter(None, ids))


class DeletedTopics:
    """`run` is a job of `pool`, and schedules itself again."""

    def __init__(
        self,
        remote_logs: RemoteLogs,
        is_controller: Callable[[], bool],
        existing: Callable[[], set[bytes] | None],
        cache: MetadataCache,
        pool: JobPool,
        settings: Callable[[], TieringSettings],
        clock: Clock,
    ) -> None:
        self.retries = Retries("the removal of deleted topics", settings)
        self._remote_logs = remote_logs
        self._is_controller = is_controller
        self._existing = existing
        self._cache = cache
        self._pool = pool
        self._settings = settings
        self._clock = clock
        self._grace = Grace()

    def run(self) -> Iterator[float]:
        with self.retries.attempt():
            if self._is_controller():
                yield from (0 for _ in self._remove())
        self._pool.schedule(self.run, self.retries.delay_ms)

    def _remove(self) -> Iterator[None]:
        store, cluster_id = self._remote_logs.store, self._remote_logs.cluster_id
        # The store is listed first: a topic is in ZooKeeper before it has any object.
        manifests = places(store, cluster_id)
        unknown = {place.topic_id for place in manifests if self._cache.topic_name(place.topic_id) is None}
        for topic_id in sorted(topics_with_data(store, cluster_id) - unknown):
            # Some stores go on listing a folder after its last object is deleted.
            if self._cache.topic_name(topic_id) is None and any(store.keys(data_prefix(cluster_id, topic_id))):
                unknown.add(topic_id)
        existing = self._existing() if unknown else None
        deleted = {} if existing is None else {id_text(topic_id): topic_id for topic_id in unknown - existing}
        for name in self._grace.expired(sorted(deleted), self._clock.monotonic_ms(), self._settings().delete_delay_ms):
            logger.info("removing the deleted topic with id %s from the store", name)
            yield from delete_keys(store, (each.manifest_key for each in manifests if each.topic_id == deleted[name]))
            yield from delete_keys(store, store.keys(data_prefix(cluster_id, deleted[name])))
