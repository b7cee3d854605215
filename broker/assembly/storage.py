"""Builds the logs of a broker, its replicas and the conversion of records for old clients."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial

from odradek.broker.assembly.deletion_checks import SWITCH, DefaultRetention, DeletionCheck, find_assignment
from odradek.broker.assembly.replication import make_replica_manager
from odradek.broker.assembly.settings import cleaner_config, log_config, log_manager_settings, producer_state_config
from odradek.broker.assembly.stopping import Started
from odradek.broker.cluster.controller_channel import ControllerChannel
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.tiering import is_tiered, refuse_start, report_missing_store
from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.conversion_queue import ConversionQueue
from odradek.broker.requests.fetch_session_cache import Bounds, SessionCache
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.payloads import PayloadError
from odradek.log.management.manager import LogManager
from odradek.log.partition.conversion_process import IS_POSSIBLE
from odradek.timer.executor import ThreadExecutor
from odradek.timer.scheduler import Scheduler


def make_log_manager(
    context: BrokerContext, scheduler: Scheduler, on_dir_failure: Callable[[str], None]
) -> tuple[LogManager, Callable[[], None]]:
    """Returns the manager, and the function that starts it and recovers its logs."""
    config, zk = context.config, context.zk
    topics = sorted(zk.topic_names())
    known = zk.topic_configs(topics)  # in one go, for the logs found on disk
    if context.tiering is None:
        refuse_start(name for name in known if is_tiered(known[name]) and not zk.topic_marked_for_deletion(name))

    def read_overrides(topic: str, reader: ZkClient = zk) -> Mapping[str, str]:
        overrides = known[topic] if topic in known else reader.topic_config(topic)
        if context.tiering is None:
            report_missing_store(topic, overrides)
        return overrides

    def read_together(names: Sequence[str]) -> dict[str, Mapping[str, str]]:
        reader, found = zk.reading_ahead(map(paths.topic_config, names)), {}
        with suppress(ZkError, PayloadError):  # the creation of the log reads again, and reports the error
            for name in names:
                found[name] = read_overrides(name, reader)
        return found

    manager = LogManager(
        config.log_dirs,
        default_config=log_config(config),
        topic_configs=read_overrides,
        broker_id=config.broker_id,
        cluster_id=context.cluster_id,
        clock=context.clock,
        scheduler=scheduler,
        chance=context.chance,
        metrics=context.metrics,
        settings=log_manager_settings(config),
        producer_config=producer_state_config(config),
        cleaner_config=cleaner_config(config),
        on_dir_failure=on_dir_failure,
        workers=context.workers,
    )

    manager.topic_configs.read_together = read_together
    manager.env.removable_below = lambda _: 0  # until the other replicas can be asked
    if not config.get_bool(SWITCH):
        manager.env.spares_expired = DefaultRetention(config, manager.topic_overrides).spares

    def recover() -> None:
        manager.startup(partial(find_assignment, zk, config.broker_id, topics))
        known.clear()  # later logs get the configs of their own time

    return manager, recover


def stop_log_manager(config: KafkaConfig, logs: LogManager) -> None:
    """Shut the logs down.

    A number of threads that the operator has set, in the file or dynamically, is not exceeded.
    """
    given = config.originals | config.dynamic_default | config.dynamic_broker
    logs.shutdown(adds_threads="num.recovery.threads.per.data.dir" not in given)


def check_deletions(context: BrokerContext, scheduler: Scheduler, logs: LogManager, started: Started) -> DeletionCheck:
    """Make the logs get ZooKeeper's confirmation before they delete records. Call before they are loaded."""
    executor = ThreadExecutor("deletion-check", workers=context.workers)
    check = DeletionCheck(context.zk, context.config, executor, scheduler, context.clock)
    started.add("deletion check", check.shutdown)
    logs.env.is_config_current = check.is_current
    return check


def make_storage(context: BrokerContext, scheduler: Scheduler, logs: LogManager, channel: ControllerChannel) -> None:
    """Make the replica manager and the bounds of fetches. The caller starts and stops the manager."""
    config = context.config
    manager = make_replica_manager(
        config,
        clock=context.clock,
        scheduler=scheduler,
        log_manager=logs,
        metadata_cache=context.metadata_cache,
        metrics=context.metrics,
        action_queue=context.action_queue,
        zk=context.zk,
        channel=channel,
        broker_epoch=lambda: context.broker_epoch,
        workers=context.workers,
        wrap=context.peer_security.inter_broker,
        rebuilds=None if context.tiering is None else context.tiering.rebuilds,
        check=context.peer_check,
    )
    slots = config.get_int("max.incremental.fetch.session.cache.slots")
    context.fetch_bounds = Bounds(SessionCache(slots, context.clock, context.chance, context.metrics))
    context.fetch_max_bytes = config.get_int("fetch.max.bytes")
    context.upgrades_acks = config.get_bool("odradek.acks.upgrade.enable")
    context.replica_manager, context.role_changes = manager, RoleChanges(manager)


def start_conversions(context: BrokerContext, started: Started, max_files: int) -> None:
    """Starts two queues, or producers would time out behind consumers that catch up."""
    if IS_POSSIBLE and context.config.get_bool("odradek.log.message.downconversion.process"):
        conversions = ConversionQueue(context.clock, context.workers, max_files=max_files)
        context.run_conversion = conversions.run
        started.add("down-conversion", conversions.shutdown)
        context.up_conversions = ConversionQueue(context.clock, context.workers, name="up-conversion")
        started.add("up-conversion", context.up_conversions.shutdown)
