"""Builds a broker's ties to its cluster: its features, its registration, its isolation, and the controller."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial

from odradek.broker.admin.origins import OriginAdmin
from odradek.broker.assembly.http import zookeeper_check
from odradek.broker.assembly.settings import supported_features
from odradek.broker.assembly.stopping import Started
from odradek.broker.cluster.controlled_shutdown import controlled_shutdown
from odradek.broker.cluster.controller_channel import ControllerChannel, connector
from odradek.broker.cluster.feature_listener import FeatureListener
from odradek.broker.cluster.features import Features
from odradek.broker.cluster.metadata_cache import LiveBroker
from odradek.broker.cluster.registration import register_when_free
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import UnavailableError
from odradek.broker.config.tiering import SWITCH
from odradek.broker.coordinators.transactions.used_ids import skip_used_ids
from odradek.broker.monitoring.http.health import Health
from odradek.broker.replication.leader.isolation import PROBLEM, Surroundings
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.broker.requests.fetch.isolation import end_waits
from odradek.broker.requests.parking import Cause
from odradek.broker.requests.registry import handlers_for
from odradek.controller.channel.manager import ChannelManager
from odradek.controller.channel.manager import connector as broker_connector
from odradek.controller.channel.own_broker import LocalAddress
from odradek.controller.config import ControllerConfig
from odradek.controller.controller import Controller
from odradek.controller.feature_levels import FEATURES
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.session import SessionHandler
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import FEATURE_VERSION, BrokerInfo, FeatureZnode
from odradek.log.management.manager import LogManager
from odradek.network.server.socket_server import SocketServer
from odradek.timer.scheduler import Scheduler

logger = logging.getLogger("broker.assembly.cluster")


def start_controller_channel(context: BrokerContext, started: Started) -> ControllerChannel:
    config = context.config
    timeout_ms = config.get_int("controller.socket.timeout.ms")
    channel = ControllerChannel(
        f"broker-{config.broker_id}-to-controller-alter-partition-channel-manager",
        context.metadata_cache,
        config.control_plane_listener_name or config.inter_broker_listener_name,
        context.clock,
        connector(
            str(config.broker_id), context.clock, timeout_ms, context.peer_security.to_controller, context.peer_check
        ),
        workers=context.workers,
    )
    channel.start()
    started.add("controller channel", channel.shutdown)
    return channel


def keep_producer_ids_new(context: BrokerContext, logs: LogManager) -> None:
    """Skip the producer ids that may have been used, now and in each new ZooKeeper session.

    Call before the controller starts, whose handler registers the broker again.
    """

    def skip() -> None:
        skip_used_ids(context.zk, context.broker_id, logs.all_logs(), context.clock, context.chance)

    context.zk.register_session_handler(SessionHandler("producer-ids", after_new_session=skip))
    skip()


def keep_origins_current(context: BrokerContext, logs: LogManager) -> None:
    """Read the origins in each new ZooKeeper session, so that a broker that returns leads no closed topic unawares.

    Call before the controller starts, whose handler registers the broker again.
    """
    partitions = context.replica_manager.partitions
    origins = context.origin_admin = OriginAdmin(context.zk, partitions, logs.env.marks, logs.env.copies)
    context.zk.register_session_handler(SessionHandler("origins", after_new_session=origins.read_own))


def register(context: BrokerContext, info: BrokerInfo, must_stop: Callable[[], bool]) -> int:
    """Registers the broker in ZooKeeper, from when on the controller may know of it. Returns the broker epoch."""
    config = context.config
    endpoints = {each.listener_name: (each.host, each.port) for each in info.endpoints}
    context.metadata_cache.begin_with(LiveBroker(config.broker_id, endpoints, config.rack))
    conflict = context.zk.endpoint_conflict(info)
    if conflict is not None:
        raise UnavailableError(f"Configured end points {conflict}")
    return register_when_free(
        lambda: context.zk.register_broker(info, context.clock.wall_ms()),
        config.get_int("zookeeper.session.timeout.ms"),
        context.clock,
        must_stop,
    )


def make_controller(
    context: BrokerContext,
    scheduler: Scheduler,
    info: BrokerInfo,
    settings: ControllerConfig,
    watch: FeatureListener,
    is_candidate: Callable[[], bool],
    local_address: LocalAddress,
) -> Controller:
    """Build this broker's controller. The caller starts and stops it."""
    config, clock = context.config, context.clock
    connect = broker_connector(settings, clock, context.peer_security.to_controller, context.peer_check, local_address)
    timeout_ms = config["zookeeper.connection.timeout.ms"] or config["zookeeper.session.timeout.ms"]
    return Controller(
        info,
        context.zk,
        ChannelManager(config.broker_id, connect, clock, context.metrics, context.workers),
        clock,
        scheduler,
        settings,
        context.metrics,
        chance=context.chance,
        on_new_broker_epoch=partial(_note_registration, context),
        await_feature_version=lambda epoch: watch.await_epoch(epoch, timeout_ms),
        workers=context.workers,
        is_candidate=is_candidate,
    )


def _note_registration(context: BrokerContext, broker_epoch: int) -> None:
    context.broker_epoch = broker_epoch
    context.replica_manager.doubts.note_registration(broker_epoch)


def hand_over_leadership(
    context: BrokerContext,
    session: KazooSession,
    local_address: LocalAddress,
    together: Mapping[int, int] | None = None,
) -> None:
    context.replica_manager.membership.is_leaving = True
    wrap = context.peer_security.to_controller
    controlled_shutdown(
        context.config,
        context.metadata_cache,
        lambda: context.broker_epoch,
        context.clock,
        wrap,
        together,
        check=context.peer_check,
        is_zookeeper_away=lambda: session.is_overdue,
        local_address=local_address,
    )


def finalize_initial_features(config: KafkaConfig, zk: ZkClient) -> None:
    """Apply `odradek.initial.features` if the cluster has no id yet.

    Every broker calls this before it creates the id, so whichever starts first, all find the feature at their start.
    """
    wanted = [name for name in FEATURES if name in config["odradek.initial.features"]]
    if not wanted or zk.cluster_id() is not None:
        return
    levels = {name: 1 for name in wanted if name in supported_features(config)}
    if levels:
        zk.create_feature(FeatureZnode(FEATURE_VERSION, True, levels))
    for name in wanted:
        if name not in levels:
            logger.warning("odradek.initial.features has no effect: %s needs %s=true", name, SWITCH)


def apply_features(
    broker: BrokerContext, dispatcher: Dispatcher, on_enabled: Callable[[], None], now: Features
) -> None:
    """Serve what the cluster's features allow.

    `on_enabled` must make clients negotiate versions again. One that learned of transactions version 2 on a new
    connection would otherwise send its transactional writes over an old one, in a version that adds no partitions.
    """
    is_new = now.has_kafka4 and not broker.features.has_kafka4
    supported = {name: each["max_version"] for name, each in supported_features(broker.config, now.levels).items()}
    dispatcher.serve(handlers_for(broker.config, has_kafka4=now.has_kafka4))
    broker.features = replace(now, supported=supported)
    for listener in broker.feature_listeners:
        listener()
    if is_new:
        on_enabled()


def watch_isolation(
    context: BrokerContext, session: KazooSession, server: SocketServer, health: Health, started: Started
) -> None:
    """Start detecting that this broker is cut off, if that is enabled. Call it before the server starts."""
    manager, isolation = context.replica_manager, context.isolation
    context.metrics.gauge("kafka.server", "ReplicaManager", "Isolated", lambda: float(isolation.is_isolated))
    if not context.config.get_bool("odradek.isolation.detection.enable"):
        return
    session.register_session_handler(SessionHandler("isolation", lambda: isolation.note_expiry(context.broker_epoch)))
    registration, is_connected = paths.broker_id(context.broker_id), zookeeper_check(session)
    isolation.open(
        Surroundings(
            partitions=manager.partitions,
            metadata=context.metadata_cache,
            machine=[context.broker_id] if context.machine is None else context.machine.brokers,
            probe=lambda confirm: session.probe(registration, confirm),
            session_ms=lambda: session.timeout_ms,
            heard_ns=lambda: session.heard_ns,
            end_waits=partial(end_waits, context, lambda picks: server.close_unanswered(picks)),
            on_review=partial(context.parking.wake, Cause.ISOLATION),
            timer=manager.delayed.fetch.timer,
            clock=context.clock,
        )
    )
    started.add("isolation", isolation.close)
    health.add("ZooKeeper", lambda: PROBLEM if isolation.is_isolated else is_connected())
