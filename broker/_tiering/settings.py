"""The settings of tiered storage, as its parts use them."""

from __future__ import annotations

from dataclasses import dataclass

from odradek.broker.config.kafka_config import KafkaConfig


@dataclass(frozen=True, slots=True)
class Quota:
    """A limit for the whole broker, measured over `windows` windows."""

    bytes_per_second: int
    windows: int
    window_seconds: int


@dataclass(frozen=True, slots=True)
class TieringSettings:
    """The values at one moment. The quotas' rates, `fetch_max_wait_ms` and `index_cache_bytes` are dynamic."""

    task_interval_ms: int
    retry_backoff_ms: int
    retry_backoff_max_ms: int
    task_threads: int
    """`remote.log.manager.thread.pool.size`, which also limits the rebuilds of followers."""
    copier_threads: int
    expiration_threads: int
    delete_delay_ms: int
    copy_quota: Quota
    reader_threads: int
    reader_max_pending_tasks: int
    fetch_max_wait_ms: int
    list_offsets_timeout_ms: int
    fetch_cache_bytes: int
    index_cache_bytes: int
    fetch_quota: Quota

    @classmethod
    def of(cls, config: KafkaConfig) -> TieringSettings:
        number = config.get_int
        threads = number("remote.log.manager.thread.pool.size")
        copiers = number("remote.log.manager.copier.thread.pool.size")
        expirers = number("remote.log.manager.expiration.thread.pool.size")
        return cls(
            number("remote.log.manager.task.interval.ms"),
            number("remote.log.manager.task.retry.backoff.ms"),
            number("remote.log.manager.task.retry.backoff.max.ms"),
            threads,
            threads if copiers == -1 else copiers,
            threads if expirers == -1 else expirers,
            number("odradek.remote.delete.delay.ms"),
            Quota(
                number("remote.log.manager.copy.max.bytes.per.second"),
                number("remote.log.manager.copy.quota.window.num"),
                number("remote.log.manager.copy.quota.window.size.seconds"),
            ),
            number("remote.log.reader.threads"),
            number("remote.log.reader.max.pending.tasks"),
            number("remote.fetch.max.wait.ms"),
            number("remote.list.offsets.request.timeout.ms"),
            number("odradek.remote.fetch.cache.bytes"),
            number("remote.log.index.file.cache.total.size.bytes"),
            Quota(
                number("remote.log.manager.fetch.max.bytes.per.second"),
                number("remote.log.manager.fetch.quota.window.num"),
                number("remote.log.manager.fetch.quota.window.size.seconds"),
            ),
        )
