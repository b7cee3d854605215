"""Removes deleted topics from the store.

The controller records the id of each topic that it deletes in ZooKeeper. So a deletion needs no leader and survives an
outage of the store. A topic that ZooKeeper merely lacks, as after it is restored from a backup, keeps its objects.
So does one that was deleted while its settings were doubted: a copy of the cluster may be using the original's store.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator

from odradek.broker.tiering.jobs import JobPool
from odradek.broker.tiering.retries import Retries
from odradek.broker.tiering.settings import TieringSettings
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.znodes.paths import DELETED_TOPIC_IDS
from odradek.log.remote.intent import Contradiction, command_for, intent_if_intact
from odradek.log.remote.leader.sweep import Grace, delete_keys
from odradek.log.remote.remote_logs import RemoteLogs
from odradek.log.remote.store.layout import INTENTS, Place, data_prefix, id_text, places, topics_with_data
from odradek.timer.clock import Clock

logger = logging.getLogger("broker.tiering.deleted_topics")

RECORD_MS = 600_000
"""How long the id of a topic without objects stays recorded, in case a request of its last leader lands late."""


class DeletedTopics:
    """Removes deleted topics from the store while `may_remove` holds.

    `run` is a job of `pool`, and schedules itself again.
    """

    def __init__(
        self,
        remote_logs: RemoteLogs,
        may_remove: Callable[[], bool],
        zk: ZkClient,
        pool: JobPool,
        settings: Callable[[], TieringSettings],
        clock: Clock,
    ) -> None:
        self.retries = Retries("the removal of deleted topics", settings)
        self._remote_logs = remote_logs
        self._may_remove = may_remove
        self._zk = zk
        self._pool = pool
        self._settings = settings
        self._clock = clock
        self._grace = Grace()
        self._without_objects = Grace()

    def run(self) -> Iterator[float]:
        with self.retries.attempt():
            if self._may_remove():
                yield from (0 for _ in self._remove())
        self._pool.schedule(self.run, self.retries.delay_ms)

    def _remove(self) -> Iterator[None]:
        recorded = self._zk.children(DELETED_TOPIC_IDS, watch=False)
        if not recorded:
            return
        store, cluster_id = self._remote_logs.store, self._remote_logs.cluster_id
        manifests, with_data = places(store, cluster_id), topics_with_data(store, cluster_id)
        intents = places(store, cluster_id, kind=INTENTS)
        with_manifests = {place.topic_id for place in (*manifests, *intents)}
        stored = [
            topic_id.hex()
            for topic_id in sorted(map(bytes.fromhex, recorded))
            # Some stores go on listing a folder after its last object is deleted.
            if topic_id in with_manifests
            or (topic_id in with_data and any(store.keys(data_prefix(cluster_id, topic_id))))
        ]
        now_ms = self._clock.monotonic_ms()
        for name in self._without_objects.expired(sorted({*recorded} - {*stored}), now_ms, RECORD_MS):
            self._zk.delete_recursive(f"{DELETED_TOPIC_IDS}/{name}")
        kept: list[Place] = []
        for topic_id in map(bytes.fromhex, self._grace.expired(stored, now_ms, self._settings().delete_delay_ms)):
            if doubting := [each for each in intents if each.topic_id == topic_id and self._awaits_operator(each)]:
                kept += doubting
                continue
            logger.info("removing the deleted topic with id %s from the store", id_text(topic_id))
            yield from delete_keys(store, (each.manifest_key for each in manifests if each.topic_id == topic_id))
            yield from delete_keys(store, store.keys(data_prefix(cluster_id, topic_id)))
            yield from delete_keys(store, (each.intent_key for each in intents if each.topic_id == topic_id))
        if kept:
            raise Contradiction(
                f"the objects of {kept[0].topic} stay, since it was deleted after ZooKeeper had gone back; if no other "
                f"cluster uses them, run {command_for('accept', kept[0])}"
            )

    def _awaits_operator(self, place: Place) -> bool:
        intent = intent_if_intact(self._remote_logs.store, place)
        return intent.doubted is not None and not intent.is_accepted
