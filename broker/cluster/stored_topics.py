"""Topics that a starting broker reads from ZooKeeper, so that it never reports an existing topic as unknown.

A new controller, Kafka's too, describes the partitions in several UpdateMetadata requests, the first of which has
none. There may also be no controller for a whole session timeout. Until the controller has described a partition, the
metadata cache holds it as provisional, with its replicas and no leader, and requests for it get retriable errors.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Code, GetChildren
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import expect
from odradek.controller.zk.znodes.payloads import PayloadError, TopicZnode, decode_topic
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.cluster.stored_topics")

RECHECK_MS = 1_000


def read_topics(zk: ZkClient, names: Iterable[str]) -> dict[str, TopicZnode]:
    """Read the topics among `names` that are not being deleted, with the partitions that have ever had a leader.

    A controller describes the same partitions. Raises `ZkError`.
    """
    ordered = sorted(set(names) - zk.topics_to_delete())
    znodes = zk.read_all([paths.topic(name) for name in ordered])
    listings = zk.session.submit([GetChildren(paths.topic_partitions(name), False) for name in ordered])
    topics: dict[str, TopicZnode] = {}
    for name, found, listing in zip(ordered, znodes, listings, strict=True):
        if found is None or listing.code is Code.NO_NODE:
            continue
        try:
            znode = decode_topic(name, found[0])
        except PayloadError as error:
            logger.warning("cannot read topic %s in ZooKeeper: %s", name, error)
            continue
        created = set(expect(listing, paths.topic_partitions(name)).children)
        assignment = {number: each for number, each in sorted(znode.assignment.items()) if str(number) in created}
        if assignment:
            topics[name] = TopicZnode(znode.topic_id, assignment)
    return topics


class StoredTopics:
    """Fills the cache with provisional partitions, and removes those of topics that are deleted meanwhile.

    The controller does not report a deletion that it finished before it noticed this broker's registration.
    """

    def __init__(
        self, zk: ZkClient, cache: MetadataCache, scheduler: Scheduler, on_complete: Callable[[], None]
    ) -> None:
        """`on_complete` is called if a removal leaves no provisional partition."""
        self._zk = zk
        self._cache = cache
        self._scheduler = scheduler
        self._on_complete = on_complete

    def load(self) -> None:
        """Read all topics from ZooKeeper into the cache, as provisional ones.

        Call this after the broker has registered and before it serves requests. Raises `ZkError`.
        """
        self._cache.add_provisional(read_topics(self._zk, self._zk.topic_names()))
        self._schedule()

    def _schedule(self) -> None:
        if self._cache.provisional_topics():
            self._scheduler.schedule_once("provisional topics", self._recheck, RECHECK_MS)

    def _recheck(self) -> None:
        names = self._cache.provisional_topics()
        if names and self._cache.is_told:  # without a controller, nothing is deleted
            try:
                self._cache.keep_provisional(read_topics(self._zk, names))
            except ZkError as error:
                logger.info("cannot check which topics still exist, will retry: %s", error)
            if self._cache.is_complete:
                self._on_complete()
        self._schedule()
