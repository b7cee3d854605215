"""Opens the remote store and starts the parts of tiered storage. Only a broker that has it enabled imports this."""

from __future__ import annotations

from odradek.broker._tiering.follower_rebuilds import MAX_THREADS, METERS, FollowerRebuilds
from odradek.broker._tiering.jobs import JobPool
from odradek.broker._tiering.probed_store import ProbedStore
from odradek.broker._tiering.shared import Tiering
from odradek.broker.assembly._remote_reads import start_remote_reads
from odradek.broker.assembly._remote_tasks import start_remote_tasks
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys import ConfigError
from odradek.broker.http.health import Health
from odradek.broker.requests.context import BrokerContext
from odradek.broker.stopping import Started
from odradek.log._remote.opening import SETTING, open_store
from odradek.log._remote.probe import UnsuitableStore
from odradek.log._remote.store import Store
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


def open_tiering(context: BrokerContext, scheduler: Scheduler, started: Started, store: Store | None = None) -> Tiering:
    """`store` takes the place of the configured one. Raises `ConfigError`, but not for a store that is down."""
    name = f"{context.cluster_id}-{context.broker_id}"
    probed = ProbedStore(_configured(context.config) if store is None else store, name, context.clock)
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
        """Does not wait: the workers only read, and the fetchers have stopped."""
        for worker in pool.workers:
            worker.request_stop()

    started.add("follower rebuilds", stop)
    for worker in pool.workers:
        worker.start()
    return FollowerRebuilds(tiering.remote_logs, pool, count, context.clock)


def _configured(config: KafkaConfig) -> Store:
    """Unknown options are refused: with a misspelled `endpoint`, the records would go to Amazon S3."""
    names = {*_OPTIONS, *(name for name in config.originals if name.startswith(f"{SETTING}."))}
    given = {name.removeprefix(f"{SETTING}."): config.originals.get(name, "") for name in names}
    try:
        return open_store(config.get_str(SETTING), given)
    except ValueError as error:
        raise ConfigError(str(error)) from None


def start_tiering(
    context: BrokerContext, tiering: Tiering, scheduler: Scheduler, started: Started, health: Health
) -> None:
    """Called when the replica manager and the controller exist, before the first request is served."""
    start_remote_reads(context, tiering, scheduler, started)
    start_remote_tasks(context, tiering, started, health)
