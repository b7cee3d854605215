"""The share partitions' ties to a broker. They are assembled for the first share consumer, as they need threads."""

from __future__ import annotations

import threading
from functools import partial

from odradek.broker.assembly.purgatories import start_purgatory
from odradek.broker.coordinators.share.persister import ShareKey
from odradek.broker.requests.context import BrokerContext
from odradek.broker.share_partitions.log_source import LogSource, Source
from odradek.broker.share_partitions.manager import SharePartitions
from odradek.broker.share_partitions.meters import ShareMeters
from odradek.broker.share_partitions.partition import Services
from odradek.broker.share_partitions.sessions import ShareSessions
from odradek.broker.share_partitions.state_sync import SharedWrites
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.scheduler import Scheduler


class LazySharePartitions:
    """Call it for the broker's `SharePartitions`. The replica manager shuts their purgatory down."""

    def __init__(self, broker: BrokerContext, scheduler: Scheduler) -> None:
        self._broker = broker
        self._scheduler = scheduler
        self._lock = threading.Lock()
        self._partitions: SharePartitions | None = None

    def __call__(self) -> SharePartitions:
        if self._partitions is None:
            with self._lock:
                self._partitions = self._partitions or _assemble(self._broker, self._scheduler)
        return self._partitions


def _assemble(broker: BrokerContext, scheduler: Scheduler) -> SharePartitions:
    purge_interval = broker.config.get_int("share.fetch.purgatory.purge.interval.requests")
    purgatory = start_purgatory(broker, "ShareFetch", purge_interval=purge_interval)
    broker.replica_manager.delayed.add_share_fetch(purgatory)
    services = Services(
        broker.share_persister,
        broker.dead_letters,
        scheduler,
        broker.share_settings.of,
        ShareMeters(broker.metrics),
        purgatory.check_and_complete,
        SharedWrites(),
    )
    sessions = ShareSessions(broker.config.get_int("group.share.max.share.sessions"))
    partitions = SharePartitions(partial(_locate, broker), services, sessions, purgatory, broker.metrics)
    partitions.disks = broker.replica_manager.disks
    return partitions


def _locate(broker: BrokerContext, key: ShareKey) -> tuple[TopicPartition, Source]:
    topic = broker.metadata_cache.topic_name(key.topic_id)
    if topic is None:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_ID)
    topic_partition = TopicPartition(topic, key.partition)
    partition = broker.replica_manager.partitions.get_or_raise(topic_partition)
    if partition.topic_id != key.topic_id:
        raise ApiError(ErrorCode.INCONSISTENT_TOPIC_ID)
    return topic_partition, LogSource(partition, broker.clock)
