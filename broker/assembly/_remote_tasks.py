"""Starts the background tasks of tiered storage: uploads, retention, and the removal of deleted topics."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.broker._tiering.deleted_topics import DeletedTopics
from odradek.broker._tiering.settings import TieringSettings
from odradek.broker._tiering.shared import Tiering
from odradek.broker._tiering.tasks import RemoteTasks
from odradek.broker.http.health import Health
from odradek.broker.requests.context import BrokerContext
from odradek.broker.stopping import Started


def start_remote_tasks(context: BrokerContext, tiering: Tiering, started: Started, health: Health) -> None:
    replicas, cache, logs = context.replica_manager, context.metadata_cache, tiering.remote_logs
    clock, chance = context.clock, context.chance

    def settings() -> TieringSettings:
        return tiering.settings

    def describe(topic: str) -> tuple[int, Mapping[str, str]]:
        return cache.partition_count(topic) or 1, replicas.log_manager.topic_overrides(topic)

    def problem() -> str | None:
        found = [*tasks.problems(), *filter(None, [deleted.retries.problem])]
        return f"{found[0]} (and {len(found) - 1} more)" if len(found) > 1 else next(iter(found), None)

    tasks = RemoteTasks(logs, replicas.partitions, describe, settings, clock, chance, context.metrics, context.workers)
    deleted = DeletedTopics(logs, lambda: context.is_controller, context.zk, tasks.expirers, settings, clock)
    tasks.expirers.schedule(deleted.run)
    health.add_warning("tiered storage", problem)
    started.add("remote tasks", tasks.shutdown)
    tasks.start()
