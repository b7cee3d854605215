"""Puts the replica manager of a broker together."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from odradek.broker.assembly.disks import is_essential
from odradek.broker.cluster.metadata_cache import MetadataCache, Node
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.replication.follower.fetcher import FailedPartitions, FollowerSide, ReplicaFetcher
from odradek.broker.replication.follower.fetcher_manager import FetcherId, FetcherManager
from odradek.broker.replication.follower.leader_endpoint import FetchSettings, RemoteLeader
from odradek.broker.replication.follower.metrics import fetcher_meter
from odradek.broker.replication.follower.rebuilds import Rebuilds
from odradek.broker.replication.health.full_disks import FullDisks
from odradek.broker.replication.health.reports import Reporter
from odradek.broker.replication.health.slow_disks import SlowDisks
from odradek.broker.replication.isr.alter_partition import AlterPartitionManager
from odradek.broker.replication.leader.missed_starts import MissedStarts
from odradek.broker.replication.leader.replica_selector import make_selector
from odradek.broker.replication.metrics import ReplicaMetrics
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.purgatories import DelayedOperations
from odradek.broker.replication.repair.compaction import removable_below
from odradek.broker.replication.repair.leftovers import Leftovers
from odradek.broker.replication.repair.peers import Peers
from odradek.broker.replication.repair.repairs import Repairs
from odradek.broker.replication.replica_manager import ReplicaManager
from odradek.broker.replication.throttle import ReplicationThrottles, ReplicaTraffic
from odradek.broker.replication.waiting.action_queue import ActionQueue
from odradek.log.management.manager import LogManager
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.connection import Connection
from odradek.network.client.peer_check import PeerCheck
from odradek.network.client.peer_connection import Openings, PeerConnection
from odradek.reporting.metrics import Metrics
from odradek.timer.clock import Clock
from odradek.timer.executor import ThreadExecutor
from odradek.timer.scheduler import Scheduler
from odradek.timer.timer import SystemTimer
from odradek.timer.worker import Workers

if TYPE_CHECKING:
    from odradek.broker.cluster.controller_channel import ControllerChannel
    from odradek.controller.zk.client import ZkClient
    from odradek.network.socket_wrappers import SocketWrapper

_PEER_TIMEOUT_MS = 10_000


def make_replica_manager(
    config: KafkaConfig,
    *,
    clock: Clock,
    scheduler: Scheduler,
    log_manager: LogManager,
    metadata_cache: MetadataCache,
    metrics: Metrics,
    action_queue: ActionQueue,
    zk: ZkClient,
    channel: ControllerChannel,
    broker_epoch: Callable[[], int],
    workers: Workers,
    wrap: SocketWrapper | None = None,
    rebuilds: Rebuilds | None = None,
    check: PeerCheck | None = None,
) -> ReplicaManager:
    """Build the replica manager of a broker. `wrap` secures the connections to leaders, and `check` checks them."""
    delayed = _make_purgatories(config, clock, metrics, workers)
    alter_partition = AlterPartitionManager(config.broker_id, broker_epoch, channel, scheduler)
    partitions = Partitions(metadata_cache.contains)
    replica_metrics = ReplicaMetrics(metrics, partitions.has_topic)
    traffic = ReplicaTraffic(partitions, ReplicationThrottles(config, clock, metrics), replica_metrics)
    reporter = Reporter(config.broker_id, broker_epoch, channel, scheduler)
    report = reporter.report
    set_aside = log_manager.env.records_set_aside.mark
    peers = Peers(config, metadata_cache, partial(_connect, config, metadata_cache, clock, wrap, check, set()), clock)
    side = FollowerSide(
        partitions,
        traffic,
        delayed.fetch.check_and_complete,
        rebuilds,
        report,
        set_aside,
        peers.summary,
        peers.batch_at,
        partial(peers.batches, to_log_end=True),
        metadata_cache.is_alive,
    )
    selector_class = config.get_optional_str("replica.selector.class")
    manager = ReplicaManager(
        config,
        clock=clock,
        scheduler=scheduler,
        log_manager=log_manager,
        metadata_cache=metadata_cache,
        delayed=delayed,
        alter_partition=alter_partition,
        partitions=partitions,
        traffic=traffic,
        fetchers=_make_fetchers(config, clock, side, broker_epoch, metrics, workers, wrap, check),
        selector=make_selector(selector_class, metadata_cache, config.broker_id, clock),
        replica_metrics=replica_metrics,
        metrics=metrics,
        action_queue=action_queue,
        workers=workers,
        report=report,
        missed_starts=MissedStarts(zk, ThreadExecutor("missed-starts", workers=workers), delayed.check_all),
    )
    _connect_replicas(manager, peers, scheduler, workers)
    _connect_controller(manager, reporter, scheduler)
    manager.fetchers.directory_number = partial(_directory_number, log_manager)
    return manager


def _make_purgatories(config: KafkaConfig, clock: Clock, metrics: Metrics, workers: Workers) -> DelayedOperations:
    names = ("Produce", "Fetch", "DeleteRecords", "ElectLeader")
    return DelayedOperations(
        {name: SystemTimer(name, clock, workers=workers) for name in names},
        {
            "Produce": config.get_int("producer.purgatory.purge.interval.requests"),
            "Fetch": config.get_int("fetch.purgatory.purge.interval.requests"),
            "DeleteRecords": config.get_int("delete.records.purgatory.purge.interval.requests"),
        },
        metrics,
        config.broker_id,
        workers,
    )


def _directory_number(logs: LogManager, tp: TopicPartition) -> int:
    log = logs.get_log(tp)
    return 0 if log is None else logs.log_dirs.index(log.parent_dir)


def _connect_replicas(manager: ReplicaManager, peers: Peers, scheduler: Scheduler, workers: Workers) -> None:
    """Let compaction, repairs and the deletion of leftovers ask the other replicas through `peers`."""
    repairs, env = Repairs(manager.partitions, peers, manager.clock, workers), manager.log_manager.env
    manager.peers, manager.repairs = peers, repairs
    manager.leftovers = Leftovers(
        manager.log_manager, manager.partitions, manager.metadata_cache, peers, scheduler, workers
    )
    env.removable_below = partial(removable_below, manager.partitions, peers)
    env.damage_listeners.append(lambda tp: repairs.look_at([tp]))


def _connect_controller(manager: ReplicaManager, reporter: Reporter, scheduler: Scheduler) -> None:
    manager.reporter = reporter
    manager.full_disks = FullDisks(
        manager.partitions,
        manager.appender,
        manager.metadata_cache,
        reporter,
        scheduler,
        manager.clock,
        is_essential,
    )
    manager.slow_disks = SlowDisks(manager.partitions, reporter, scheduler, manager.clock)
    for path in manager.log_manager.log_dirs:
        manager.log_manager.env.disks[path].sync_history.on_slow = manager.slow_disks.engage


def _connect(
    config: KafkaConfig,
    cache: MetadataCache,
    clock: Clock,
    wrap: SocketWrapper | None,
    check: PeerCheck | None,
    openings: Openings,
    node: Node,
) -> Connection:
    timeout_ms = min(_PEER_TIMEOUT_MS, config.get_int("replica.socket.timeout.ms"))
    client_id, listener = f"broker-{config.broker_id}-peer", config.inter_broker_listener_name
    made = PeerConnection(
        node.host,
        node.port,
        client_id,
        clock,
        timeout_ms,
        timeout_ms,
        wrap=wrap,
        check=check,
        broker_id=node.id,
        openings=openings,
    )
    cache.connections.add(made, lambda: cache.broker_node(node.id, listener) == node)
    return made


def _make_fetchers(
    config: KafkaConfig,
    clock: Clock,
    side: FollowerSide,
    broker_epoch: Callable[[], int],
    metrics: Metrics,
    workers: Workers,
    wrap: SocketWrapper | None,
    check: PeerCheck | None,
) -> FetcherManager:
    """The fetchers of a real broker."""
    failed = FailedPartitions()
    openings: Openings = set()
    settings = FetchSettings(
        config.get_int("replica.fetch.wait.max.ms"),
        config.get_int("replica.fetch.min.bytes"),
        config.get_int("replica.fetch.response.max.bytes"),
        config.get_int("replica.fetch.max.bytes"),
    )

    def make(fetcher_id: FetcherId, node: Node) -> ReplicaFetcher:
        name = f"ReplicaFetcherThread-{fetcher_id.number}-{fetcher_id.leader_id}"
        leader = RemoteLeader(
            node,
            config.broker_id,
            fetcher_id.number,
            settings,
            clock,
            broker_epoch,
            config.get_int("replica.socket.timeout.ms"),
            config.get_int("request.timeout.ms"),
            config.get_int("replica.socket.receive.buffer.bytes"),
            wrap,
            check=check,
            openings=openings,
        )
        received = fetcher_meter(metrics, "BytesPerSec", name, node)
        requests = fetcher_meter(metrics, "RequestsPerSec", name, node)
        return ReplicaFetcher(
            name,
            leader,
            side,
            failed,
            clock,
            config.get_int("replica.fetch.backoff.ms"),
            settings.partition_max_bytes,
            received.mark,
            requests.mark,
            workers,
            metrics,
        )

    return FetcherManager(max(1, config.get_int("num.replica.fetchers")), make, failed, metrics)
