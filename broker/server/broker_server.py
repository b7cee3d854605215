"""One broker: the order in which it starts and stops. `assembly` builds the components.

`_startup` is the order of the start. A stop is a controlled shutdown, then the same backwards; the ZooKeeper session
ends after the logs have closed, or sooner if that takes long (`departure.py`).
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Sequence
from enum import IntEnum
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from odradek.broker.api import import_handlers
from odradek.broker.assembly.administration import follow_configs, make_zk_admin, start_administration
from odradek.broker.assembly.cluster import (
    apply_features,
    finalize_initial_features,
    hand_over_leadership,
    keep_origins_current,
    keep_producer_ids_new,
    make_controller,
    register,
    start_controller_channel,
    watch_isolation,
)
from odradek.broker.assembly.coordinators.group_lag import GroupLagSampler
from odradek.broker.assembly.coordinators.start import start_coordinators, start_shares
from odradek.broker.assembly.disks import keep_reserves, report_space, watch_disks
from odradek.broker.assembly.http import (
    await_rejoining,
    log_dirs_check,
    metadata_check,
    start_http,
    workers_check,
    zookeeper_check,
)
from odradek.broker.assembly.purgatories import start_parking
from odradek.broker.assembly.security import make_tokens, secure_listeners, start_authorization
from odradek.broker.assembly.settings import broker_info, controller_config, socket_server_config
from odradek.broker.assembly.stopping import Started, stop_quietly
from odradek.broker.assembly.storage import (
    check_deletions,
    make_log_manager,
    make_storage,
    start_conversions,
    stop_log_manager,
)
from odradek.broker.assembly.telemetry import make_telemetry
from odradek.broker.cluster.feature_listener import FeatureListener
from odradek.broker.cluster.features import Features
from odradek.broker.cluster.loopback_hint import LoopbackHint
from odradek.broker.cluster.metadata_cache import MetadataCache
from odradek.broker.cluster.registration import broker_id_on_disk, checked_id, generated_id
from odradek.broker.cluster.stored_topics import StoredTopics
from odradek.broker.config.dynamic.change_listener import DynamicBrokerConfig
from odradek.broker.config.dynamic.stored_passwords import StoredPasswords
from odradek.broker.config.honoured import warnings
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.self_handshake import check_at_start
from odradek.broker.config.share_settings import share_warnings
from odradek.broker.console.internals.requests import RequestWatch
from odradek.broker.coordinators.groups.lag.exposition import GroupLag
from odradek.broker.monitoring.http.health import Health
from odradek.broker.monitoring.logging.request_log import request_log
from odradek.broker.monitoring.metrics import TICK_MS, MetricsRegistry
from odradek.broker.replication.health.last_run import Stop, resume
from odradek.broker.replication.health.stalls import is_counted_on
from odradek.broker.replication.log_dirs.failure_queue import LogDirFailures
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.broker.requests.gates.start import close_gate, open_gate
from odradek.broker.security.acl.plugins import may_decide_inline
from odradek.broker.security.peers import PeerSecurity
from odradek.broker.security.sasl.scram_credentials import ScramCredentials
from odradek.broker.security.zookeeper_options import session_options
from odradek.broker.server.departure import Departure
from odradek.broker.server.descriptor_budget import DescriptorBudget
from odradek.broker.server.gauges import register_server_gauges
from odradek.broker.server.succession import Succession
from odradek.broker.server.watchdog import WATCH_MS, Watchdog, zookeeper_progress
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.kazoo.session import KazooSession
from odradek.controller.zk.znodes.payloads import EndPoint
from odradek.log.files.handles import raise_descriptor_limit
from odradek.network.server.connections.traffic import Traffic
from odradek.network.server.requests.inline import NEVER
from odradek.network.server.socket_server import SocketServer
from odradek.platform import IS_WINDOWS
from odradek.platform.chance import Chance, SystemChance
from odradek.platform.page_cache import reports_evictions
from odradek.reporting.audit import AuditLog
from odradek.timer.clock import Clock, SystemClock
from odradek.timer.news import News
from odradek.timer.scheduler import BackgroundScheduler
from odradek.timer.worker import Workers

if TYPE_CHECKING:
    from odradek.log.remote.store.interface import Store

logger = logging.getLogger("broker.server.broker_server")

_ZOOKEEPER = "ZooKeeper client"


class BrokerState(IntEnum):
    NOT_RUNNING = 0
    STARTING = 1
    RECOVERY = 2
    RUNNING = 3
    PENDING_CONTROLLED_SHUTDOWN = 6
    SHUTTING_DOWN = 7


class BrokerServer:
    """One broker, which runs from `startup` to `shutdown`. A start that fails has stopped again what it had started."""

    def __init__(
        self,
        config: KafkaConfig,
        clock: Clock | None = None,
        must_stop: Callable[[], bool] = lambda: False,
        chance: Chance | None = None,
        *,
        make_session: Callable[..., KazooSession] = KazooSession,
        make_socket_server: Callable[..., SocketServer] = SocketServer,
        prepare_zookeeper: Callable[[ZkClient], None] = lambda _: None,
        remote_store: Store | None = None,
    ) -> None:
        """Create a broker that has not started.

        `must_stop` is asked while the start waits for others. The factories take the arguments of their defaults.

        `prepare_zookeeper` is called once connected, before the cluster id is written or a dynamic config is read.
        `remote_store` takes the place of the one that `odradek.remote.store` names.
        """
        self._remote_store = remote_store
        self.config = config
        self._prepare_zookeeper = prepare_zookeeper
        self.zookeeper_directory: Path | None = None
        """The data directory of a ZooKeeper that runs only while this broker does, for error messages."""
        self._new_session = make_session
        self._new_socket_server = make_socket_server
        self._must_stop = must_stop
        self.clock = clock or SystemClock()
        self.chance = chance or SystemChance()
        self.metrics = MetricsRegistry()
        self._started_ms = self.clock.wall_ms()
        self.state = BrokerState.NOT_RUNNING
        self.context = BrokerContext()
        self.context.peer_security = PeerSecurity(config, self.clock)
        self._stopped = threading.Event()
        self._stop_lock = threading.Lock()
        self._parts = Started()
        self._started = False
        self._succession = Succession(self.clock, must_stop)
        self.watchdog = Watchdog(config.get_int("odradek.stuck.thread.timeout.ms"))
        self.health = Health(self.watchdog.problem)
        self.request_watch = RequestWatch(request_log)
        self.metrics.gauge("kafka.server", "KafkaServer", "BrokerState", lambda: float(self.state))

    # ------------------------------------------------------------------ start

    def startup(self) -> None:
        """Start and serve. Raises what went wrong, after stopping again."""
        if self.state is not BrokerState.NOT_RUNNING:
            raise RuntimeError("the broker has already been started")
        try:
            self._startup()
        except BaseException as error:
            if self.context.broker_epoch >= 0 and not isinstance(error, ConfigError):
                self._succession.count_as_crash()
            self._stop_everything()
            raise
        self._started = True

    def _startup(self) -> None:
        context, started = self.context, self._parts
        self.state = BrokerState.STARTING
        self._prepare()
        self._start_http()
        import_handlers()
        threads = self.config.get_int("background.threads")
        scheduler = self.scheduler = BackgroundScheduler(threads, self.clock, workers=context.workers)
        self._connect_zookeeper()
        self._read_identity_and_configs()
        scheduler.startup()
        scheduler.schedule("metrics-tick", self.metrics.tick, TICK_MS, TICK_MS)
        self._open_remote_store()

        self.state = BrokerState.RECOVERY
        self._recover_logs()
        self._make_metadata_cache()
        self._follow_features()
        self._bind_sockets()
        channel = self.controller_channel = start_controller_channel(context, started)
        make_storage(context, scheduler, self.log_manager, channel)
        self._start_replicas()
        start_conversions(context, started, self.descriptors.converted)

        self._join_cluster()
        start_administration(context, scheduler, started, self.passwords, self.listener_security, channel)
        start_shares(context, scheduler, started)
        start_coordinators(context, scheduler, started)
        start_authorization(context, started, self.dispatcher)
        start_parking(context, started)
        self._start_tiering()
        configs = follow_configs(self, started, self.dynamic_config, self.scram_credentials, self.dispatcher)
        self.deletion_check.reload = configs.apply_again
        started.add("background scheduler", scheduler.shutdown)

        close_gate(context, scheduler)
        watch_disks(context, scheduler, self.socket_server, self.health)
        keep_reserves(context, scheduler, self.health)
        watch_isolation(context, self.session, self.socket_server, self.health, started)
        await_rejoining(context, scheduler, self.health)
        self.socket_server.start()
        started.add("membership", self._departure.start_timer)
        started.add("audit log", context.audit.close)
        started.add("socket server", self.socket_server.shutdown)
        started.add("drains", self.replica_manager.drains.close)
        of_zookeeper = self.watchdog.progress
        self.watchdog.progress = lambda: {**of_zookeeper(), **self.socket_server.progress()}
        self.state = BrokerState.RUNNING
        logger.info("broker %d is running in cluster %s", self.config.broker_id, context.cluster_id)

    def _prepare(self) -> None:
        config, context = self.config, self.context
        for line in (*warnings(config.originals), *share_warnings(config), *(e.warning for e in config.listeners)):
            if line is not None:
                logger.warning("%s", line)
        if not reports_evictions() and not IS_WINDOWS:  # the manual says so once, for all of Windows
            logger.warning(
                "this system does not report evictions from the page cache, since cachestat and mincore are both "
                "missing or filtered. Records are still checked before they are sent, but damage on the disk within "
                "20 s of their write or last check can reach consumers. Under systemd, add mincore and cachestat to "
                "SystemCallFilter"
            )
        self.descriptors = DescriptorBudget(raise_descriptor_limit(), config)
        context.config, context.clock, context.chance, context.metrics = config, self.clock, self.chance, self.metrics
        context.read_ahead.depth = config.get_int("odradek.max.in.flight.writes.per.connection")
        context.client_faults, context.loopback_hint = News(self.clock), LoopbackHint(config)
        context.workers = Workers(self.metrics, after_step=context.action_queue.run)
        context.telemetry = make_telemetry(context)
        context.audit, context.traffic = AuditLog(self.clock.monotonic_ms), Traffic(self.clock)

    def _start_http(self) -> None:
        self.health.add("broker state", lambda: None if self.state is BrokerState.RUNNING else self.state.name.lower())
        self.health.add("registration", lambda: None if self.context.broker_epoch >= 0 else "not registered")
        failing = workers_check(self.context.workers)
        self.health.add("background threads", lambda: self.watchdog.problem() or failing())
        console = None
        if self.config["odradek.http.port"] is not None and self.config["odradek.console.access"] != "off":
            from odradek.broker.assembly.console import make_console  # only a broker that shows it loads it

            console = make_console(self)
        telemetry = self.context.telemetry
        self.http = start_http(
            self.config,
            self.metrics,
            self.health,
            None if console is None else console.handle,
            None if telemetry is None else telemetry.series.lines,
            self.descriptors.http,
            self._start_group_lag(),
        )
        if self.http is not None:
            logger.info("serving metrics and health checks on port %d", self.http.port)
            if console is not None:
                self._parts.add("console", console.close)
            self._parts.add("HTTP server", self.http.shutdown)

    def _start_group_lag(self) -> GroupLag | None:
        if self.config["odradek.http.port"] is None or not self.config.get_int("odradek.metrics.group.lag.limit"):
            return None
        sampler = GroupLagSampler(self.context, lambda: self.state is BrokerState.RUNNING)
        self._parts.add("group lag", sampler.shutdown)
        return sampler.lag

    def _connect_zookeeper(self) -> None:
        context = self.context
        connect, options = self.config.get_str("zookeeper.connect"), session_options(self.config)
        session = self._new_session(connect, **options, clock=self.clock, metrics=self.metrics, workers=context.workers)
        session.start()
        self.session = session
        self.watchdog.progress = partial(zookeeper_progress, session, context.workers)
        self.health.add("ZooKeeper", zookeeper_check(session))
        self.metrics.gauge("kafka.server", "SessionExpireListener", "Connected", lambda: float(session.is_connected))
        self.zk = context.zk = ZkClient(session)
        self._parts.add("note of the session", self._succession.close)
        self._parts.add(_ZOOKEEPER, self.zk.close)
        self._succession.end_previous(session, self.config.log_dirs)
        self.zk.create_startup_paths()
        context.zk_admin = make_zk_admin(context)

    def _read_identity_and_configs(self) -> None:
        """Settle the cluster id and the broker id, and load the dynamic configs.

        The broker id is the configured one, else the one in `meta.properties`, else a new one from ZooKeeper.
        """
        config, context, zk = self.config, self.context, self.zk
        finalize_initial_features(config, zk)  # only while there is no cluster id, which the next line may write
        self._prepare_zookeeper(zk)
        context.cluster_id = zk.create_or_get_cluster_id(self.chance)
        if config.broker_id < 0:
            found = broker_id_on_disk(config.log_dirs)
            config.set_broker_id(generated_id(config, zk) if found is None else checked_id(found, config.log_dirs))
        context.broker_id = config.broker_id
        self.passwords = StoredPasswords(config, self.chance)
        self.dynamic_config = DynamicBrokerConfig(config, self.passwords)
        self.dynamic_config.load(zk)

    def _open_remote_store(self) -> None:
        if self.config.get_bool("remote.log.storage.system.enable"):
            from odradek.broker.assembly.tiering import open_tiering  # only a broker that uses it loads it

            self.context.tiering = open_tiering(self.context, self.scheduler, self._parts, self._remote_store)

    def _start_tiering(self) -> None:
        if self.context.tiering is not None:
            from odradek.broker.assembly.tiering import start_tiering

            start_tiering(self.context, self.context.tiering, self.scheduler, self._parts, self.health)

    def _recover_logs(self) -> None:
        self.log_dir_failures = LogDirFailures(
            self._handle_log_dir_failure, self.clock, self.context.workers, self._remind_controller
        )
        self.log_manager, recover = make_log_manager(self.context, self.scheduler, self.log_dir_failures.on_failure)
        self.deletion_check = check_deletions(self.context, self.scheduler, self.log_manager, self._parts)
        recover()
        self.health.add("log directories", log_dirs_check(self.log_manager))
        self._parts.add("log manager", partial(stop_log_manager, self.context.config, self.log_manager))
        report_space(self.context, self._parts, self.log_manager.log_dirs)

    def _make_metadata_cache(self) -> None:
        broker_id, cluster_id = self.context.broker_id, self.context.cluster_id
        note_deletions = partial(self.context.holds.deletions.note, self.clock)
        cache = self.context.metadata_cache = MetadataCache(broker_id, note_deletions)
        self.health.add("metadata", metadata_check(cache))
        register_server_gauges(
            self.metrics, broker_id=broker_id, cluster_id=cluster_id, cache=cache, started_ms=self._started_ms
        )

    def _follow_features(self) -> None:
        def on_enabled() -> None:
            if self.state is BrokerState.RUNNING:
                self.socket_server.close_negotiated()

        self.dispatcher = Dispatcher(self.context, {})
        publish = partial(apply_features, self.context, self.dispatcher, on_enabled)
        publish(Features())
        self.feature_listener = FeatureListener(self.zk, publish, _halt, self.clock, self.context.workers)
        self.feature_listener.start()
        self._parts.add("feature listener", self.feature_listener.close)

    def _bind_sockets(self) -> None:
        context = self.context
        self.scram_credentials = ScramCredentials(context.revocations.revoke)
        context.tokens = make_tokens(context, self.scheduler)
        self.listener_security = secure_listeners(context, self.scheduler, self.scram_credentials, self.dynamic_config)
        check_at_start(self.config, lambda: set(self.zk.broker_ids()) <= {self.config.broker_id})
        budget = self.descriptors = DescriptorBudget(self.descriptors.limit, self.config)  # now with dynamic configs
        logger.info("the file descriptor limit of %d allows %d client connections", budget.limit, budget.clients)
        self.socket_server = self._new_socket_server(
            socket_server_config(self.config, self.listener_security),
            self.dispatcher.handle,
            self.clock,
            self.metrics,
            inline=self.dispatcher.inline_rule() if may_decide_inline(self.config) else NEVER,
            request_log=self.request_watch.current,
            budget=budget.for_connections(self.log_manager.env.bound, self.clock),
            traffic=context.traffic,
        )
        context.revocations.listeners.append(self.socket_server.close_users_of)

    def _start_replicas(self) -> None:
        self.replica_manager = self.context.replica_manager
        self.replica_manager.startup()
        self.metrics.before_read(self.replica_manager.metrics.flush)
        self.log_dir_failures.start()
        self._parts.add("replica manager", self.replica_manager.shutdown)
        self._parts.add("log directory failures", self.log_dir_failures.shutdown)

    def _join_cluster(self) -> None:
        config, context = self.config, self.context
        ports = {endpoint.listener_name: self.bound_port(endpoint.listener_name) for endpoint in config.listeners}
        info = self.broker_info = broker_info(config, ports, context.features.levels)
        self._succession.record(self.session, config.broker_id, self.log_manager.live_log_dirs)
        keep_producer_ids_new(context, self.log_manager)
        keep_origins_current(context, self.log_manager)
        self._succession.hold_back(self.session)
        resumed = resume(self.zk, self.log_manager, partial(register, context, info, self._must_stop))
        context.broker_epoch = resumed.broker_epoch
        StoredTopics(self.zk, context.metadata_cache, self.scheduler, partial(open_gate, context)).load()
        doubts = self.replica_manager.doubts
        doubts.load(self.replica_manager.high_watermarks, resumed, context.metadata_cache.snapshot)
        stop = Stop(self.zk, config.broker_id, lambda: context.broker_epoch, self.clock)
        self._departure = Departure(partial(self._record_stop, stop), self._leave_cluster, self.clock)
        self._parts.add("record of the stop", self._departure.record)
        self.log_manager.on_clean_stop = lambda directory, logs: doubts.store(stop.zxid, directory, logs)
        settings = self.controller_settings = controller_config(config)
        controller = make_controller(
            context,
            self.scheduler,
            info,
            settings,
            self.feature_listener,
            self._is_candidate,
            self.socket_server.local_address,
        )
        self.controller = context.controller = controller
        self._parts.add("controller", self._departure.leave, after=_ZOOKEEPER)  # so it stops after the log manager
        controller.startup()

    def _record_stop(self, stop: Stop) -> None:
        if self.session.is_connected:
            stop.record(self.replica_manager.partitions.online(), self.replica_manager.missed_starts)

    def _leave_cluster(self) -> None:
        try:
            self.controller.shutdown()
        finally:
            self.zk.close()

    def client_endpoints(self) -> Sequence[EndPoint]:
        """Where clients reach this broker; nothing before it serves them."""
        return self.broker_info.endpoints if self.state is BrokerState.RUNNING else ()

    def active_faults(self) -> list[str] | None:
        """The faults that are active, for the console. Only the brokers of development clusters have any."""
        return None

    def fault_changes(self) -> dict[str, Callable[..., object]]:
        """The console's changes of faults, by name. Only the brokers of development clusters have any."""
        return {}

    def bound_port(self, listener: str) -> int:
        return self.socket_server.bound_port(listener)

    # ------------------------------------------------------------------ stop

    def shutdown(self) -> None:
        """Stop cleanly; idempotent. Every step swallows its own failure."""
        with self._stop_lock:
            if not self._started or self.state is BrokerState.NOT_RUNNING:
                return
            if self.watchdog.stuck and self.context.metadata_cache.controller_id == self.config.broker_id:
                logger.warning("skipping the controlled shutdown: this broker is the controller and has a stuck thread")
            elif self.config.get_bool("controlled.shutdown.enable"):
                self.state = BrokerState.PENDING_CONTROLLED_SHUTDOWN
                stop_quietly("controlled shutdown", self._hand_over)
            if self.session.is_overdue:
                stop_quietly(_ZOOKEEPER, self.session.close)  # or each thread that waits for it would delay the stop
            self._stop_everything()

    def _hand_over(self) -> None:
        hand_over_leadership(self.context, self.session, self.socket_server.local_address)

    def _is_candidate(self) -> bool:
        """Whether the broker may become the controller. One that stops together with others may not."""
        return True

    def watch(self) -> float:
        """A step of the watchdog's thread. Ends a process that was asked to stop and cannot."""
        self.watchdog.check()
        if not self._must_stop():
            return WATCH_MS
        if not self._started and hasattr(self, "session") and not self.session.is_connected:
            self.session.close()  # or the start would wait for as long as ZooKeeper is unreachable
        if self.watchdog.is_stop_overdue(hasattr(self, "log_manager") and self.log_manager.env.disks.has_hung_call):
            logger.critical("exiting without a clean shutdown: a stuck thread keeps the broker from stopping")
            _halt()
        return WATCH_MS

    def halt(self) -> None:
        """End the process with status 1, without a clean shutdown."""
        _halt()

    def _stop_everything(self) -> None:
        self.state = BrokerState.SHUTTING_DOWN
        self._parts.stop_all()
        self.state = BrokerState.NOT_RUNNING
        self._stopped.set()
        logger.info("broker %d has stopped", self.config.broker_id)

    # ------------------------------------------------------------------ failures

    def _handle_log_dir_failure(self, directory: str) -> None:
        self.replica_manager.handle_log_dir_failure(directory)
        if not self.log_manager.live_log_dirs:
            logger.critical("all log directories have failed; halting")
            _halt()
        self.zk.propagate_log_dir_failure(self.config.broker_id)

    def _remind_controller(self) -> None:
        if is_counted_on(self.replica_manager.partitions, self.context.metadata_cache):
            self.zk.propagate_log_dir_failure(self.config.broker_id)


def _halt() -> None:
    """End at once, without the clean stop that would vouch for the state of the data."""
    logging.shutdown()
    os._exit(1)
