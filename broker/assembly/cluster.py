"""Builds a broker's ties to its cluster: the channel to the controller, its registration and its own controller."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from odradek.broker.assembly.settings import controller_config
from odradek.broker.assembly.stopping import Started
from odradek.broker.cluster.controlled_shutdown import controlled_shutdown
from odradek.broker.cluster.controller_channel import ControllerChannel, connector
from odradek.broker.cluster.feature_listener import FeatureListener
from odradek.broker.cluster.metadata_cache import LiveBroker
from odradek.broker.cluster.registration import register_when_free
from odradek.broker.config.keys.unavailable import UnavailableError
from odradek.broker.coordinators.transactions.used_ids import skip_used_ids
from odradek.broker.requests.context import BrokerContext
from odradek.controller.channel import manager
from odradek.controller.channel.manager import ChannelManager
from odradek.controller.config import ControllerConfig
from odradek.controller.controller import Controller
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.session import SessionHandler
from odradek.controller.zk.znodes.payloads import BrokerInfo
from odradek.log.management.manager import LogManager
from odradek.timer.scheduler import Scheduler


def start_controller_channel(context: BrokerContext, started: Started) -> ControllerChannel:
    config = context.config
    timeout_ms = config.get_int("controller.socket.timeout.ms")
    channel = ControllerChannel(
        f"broker-{config.broker_id}-to-controller-alter-partition-channel-manager",
        context.metadata_cache,
        config.control_plane_listener_name or config.inter_broker_listener_name,
        context.clock,
        connector(str(config.broker_id), context.clock, timeout_ms, context.peer_security.to_controller),
        workers=context.workers,
    )
    channel.start()
    started.add("controller channel", channel.shutdown)
    return channel


def keep_producer_ids_new(context: BrokerContext, logs: LogManager) -> None:
    """Now and in each new session. Call before the controller starts, whose handler registers the broker again."""

    def skip() -> None:
        skip_used_ids(context.zk, context.broker_id, logs.all_logs(), context.clock, context.chance)

    context.zk.register_session_handler(SessionHandler("producer-ids", after_new_session=skip))
    skip()


def register(context: BrokerContext, info: BrokerInfo, must_stop: Callable[[], bool]) -> int:
    """Registers the broker in ZooKeeper, from when on the controller may know of it. Returns the broker epoch."""
    config = context.config
    endpoints = {each.listener_name: (each.host, each.port) for each in info.endpoints}
    context.metadata_cache.begin_with(LiveBroker(config.broker_id, endpoints, config.rack))
    conflict = context.zk.endpoint_conflict(info)
    if conflict is not None:
        raise UnavailableError(f"Configured end points {conflict}")
    version = controller_config(config).registration_json_version
    return register_when_free(
        lambda: context.zk.register_broker(info, version, context.clock.wall_ms()),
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
) -> Controller:
    """The caller starts and stops the controller."""
    config, clock = context.config, context.clock
    connect = manager.connector(settings, clock, context.peer_security.to_controller)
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
        on_new_broker_epoch=partial(setattr, context, "broker_epoch"),
        await_feature_version=lambda epoch: watch.await_epoch(epoch, timeout_ms),
        workers=context.workers,
        is_candidate=is_candidate,
    )


def hand_over_leadership(
    context: BrokerContext, session: KazooSession, together: Mapping[int, int] | None = None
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
        _is_zookeeper_away=lambda: session.is_overdue,
    )
