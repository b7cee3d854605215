"""Opens the remote store and starts the parts of tiered storage. Only a broker that has it enabled imports this."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from odradek.broker.assembly.bounded_reads import BoundedReads
from odradek.broker.assembly.purgatories import start_purgatory
from odradek.broker.assembly.stopping import Started
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.monitoring.http.health import Health
from odradek.broker.requests.context import BrokerContext
from odradek.broker.tiering.broker_store import BrokerStore
from odradek.broker.tiering.deleted_topics import DeletedTopics
from odradek.broker.tiering.follower_rebuilds import MAX_THREADS, METERS, FollowerRebuilds
from odradek.broker.tiering.jobs import JobPool
from odradek.broker.tiering.reads.metrics import ReadMetrics
from odradek.broker.tiering.reads.reader_pool import ReaderPool
from odradek.broker.tiering.reads.tier import RemoteReads
from odradek.broker.tiering.settings import TieringSettings
from odradek.broker.tiering.settings_generation import raise_generation
from odradek.broker.tiering.shared import Tiering
from odradek.broker.tiering.tasks import RemoteTasks
from odradek.broker.tiering.twins import Tokens, TwinWatch
from odradek.controller.zk.znodes.store_tokens import add_store_token, has_store_token
from odradek.log.files.properties_text import parse_properties
from odradek.log.remote.store.interface import Store
from odradek.log.remote.store.opening import SETTING, open_store
from odradek.log.remote.store.probe import UnsuitableStore
from odradek.log.topic_partition import TopicPartition
from odradek.network.config_providers import is_provider_key, resolve
from odradek.reporting.plurals import first_few
from odradek.timer.executor import ThreadExecutor
from odradek.timer.scheduler import Scheduler

_OPTIONS = (
    "odradek.remote.store.access.key.id",
    "odradek.remote.store.endpoint",
    "odradek.remote.store.instance.role",
    "odradek.remote.store.region",
    "odradek.remote.store.request.timeout.ms",
    "odradek.remote.store.secret.access.key",
    "odradek.remote.store.session.token",
)

_ZOOKEEPER_MS = 5_000
_STOP_MS = 1_000
"""A read that hangs in the store changes nothing, so a stop does not wait for its deadline."""


def open_tiering(context: BrokerContext, scheduler: Scheduler, started: Started, store: Store | None = None) -> Tiering:
    """Open and probe the remote store, and return the broker's `Tiering`.

    `store` takes the place of the configured one. Raises `ConfigError`, but not for a store that is down.
    """
    name = f"{context.cluster_id}-{context.broker_id}"
    probed = BrokerStore(_configured(context.config) if store is None else store, name, context.clock)
    started.add("remote store", probed.close)
    try:
        probed.probe_at_start(scheduler)
    except UnsuitableStore as error:
        raise ConfigError(f"{SETTING} cannot be honoured: {error}") from None
    tiering = Tiering(context.config, probed, context.cluster_id)
    tiering.rebuilds = _start_rebuilds(context, tiering, started)
    return tiering


def _start_rebuilds(context: BrokerContext, tiering: Tiering, started: Started) -> FollowerRebuilds:
    threads = min(MAX_THREADS, tiering.settings.task_threads)
    pool = JobPool("remote-log-follower", threads, context.clock, context.workers)
    for name in METERS:
        context.metrics.meter("kafka.server", "BrokerTopicMetrics", name)

    def count(topic: str, meter: str) -> None:
        context.replica_manager.metrics.mark(topic, meter)

    def stop() -> None:
        """Ask the workers to stop, without waiting: they only read, and the fetchers have stopped."""
        for worker in pool.workers:
            worker.request_stop()

    started.add("follower rebuilds", stop)
    for worker in pool.workers:
        worker.start()
    return FollowerRebuilds(tiering.remote_logs, pool, count, context.clock)


def _configured(config: KafkaConfig) -> Store:
    """Open the remote store that the configuration names.

    Unknown options are refused: with a misspelled `endpoint`, the records would go to Amazon S3.
    """
    names = {*_OPTIONS, *(name for name in config.originals if name.startswith(f"{SETTING}."))}
    given = {name.removeprefix(f"{SETTING}."): config.originals.get(name, "") for name in names}
    placeholders = {name: text for name, text in config.unresolved.items() if name in names or is_provider_key(name)}
    try:
        return open_store(config.get_str(SETTING), given, reread=partial(resolve, placeholders, parse_properties))
    except ValueError as error:
        raise ConfigError(str(error)) from None


def start_tiering(
    context: BrokerContext, tiering: Tiering, scheduler: Scheduler, started: Started, health: Health
) -> None:
    """Start the remote reads and the background tasks of tiered storage.

    Called when the replica manager and the controller exist, before the first request is served.
    """
    start_remote_reads(context, tiering, scheduler, started)
    start_remote_tasks(context, tiering, started, health)


def start_remote_reads(context: BrokerContext, tiering: Tiering, scheduler: Scheduler, started: Started) -> None:
    """Start the threads that read from the remote store. Call it before the broker takes requests."""
    clock, manager, workers = context.clock, context.replica_manager, context.workers
    executor = ThreadExecutor("remote-log-reader", tiering.settings.reader_threads, workers)
    purgatory = start_purgatory(context, "RemoteListOffsets")
    metrics = ReadMetrics(context.metrics, manager.metrics, clock)
    pool = ReaderPool(tiering, clock, scheduler, executor, metrics, manager.delayed.check_readers)
    manager.remote_tier = RemoteReads(tiering, pool, purgatory)

    def stop() -> None:
        purgatory.shutdown()
        executor.shutdown(_STOP_MS)

    started.add("remote reads", stop)


def start_remote_tasks(context: BrokerContext, tiering: Tiering, started: Started, health: Health) -> None:
    replicas, cache, logs = context.replica_manager, context.metadata_cache, tiering.remote_logs
    clock, chance = context.clock, context.chance

    def settings() -> TieringSettings:
        return tiering.settings

    def describe(topic: str) -> tuple[int, Mapping[str, str]]:
        return cache.partition_count(topic) or 1, replicas.log_manager.topic_overrides(topic)

    def problem() -> str | None:
        return first_few(filter(None, [*tasks.problems(), deleted.retries.problem]), 1, "; ") or None

    def may_remove_topics() -> bool:
        return context.is_controller and twins.is_sole()

    def generation(tp: TopicPartition, lowest: int) -> int | None:
        return reads.result_of(partial(raise_generation, context.zk, tp, lowest))

    metrics, workers = context.metrics, context.workers
    reads = BoundedReads(ThreadExecutor("settings-generation", workers=workers), clock, _ZOOKEEPER_MS)
    started.add("settings generations", reads.shutdown)
    tokens = Tokens(
        lambda token: reads.result_of(partial(add_store_token, context.zk, token)),
        lambda token: reads.result_of(partial(has_store_token, context.zk, token)),
    )
    twins = TwinWatch(tiering.store, logs.cluster_id, tokens, settings().delete_delay_ms, clock, chance)
    tiering.store.twins, partitions = twins, replicas.partitions
    tasks = RemoteTasks(logs, partitions, describe, generation, twins, settings, clock, chance, metrics, workers)
    replicas.compare_with_store, replicas.log_manager.env.may_expire = tasks.wake, tasks.may_expire
    deleted = DeletedTopics(logs, may_remove_topics, context.zk, tasks.expirers, settings, clock)
    tasks.expirers.schedule(deleted.run)
    tiering.problem = problem
    health.add_warning("tiered storage", problem)
    started.add("remote tasks", tasks.shutdown)
    tasks.start()
