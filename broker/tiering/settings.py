"""The settings of tiered storage, as its parts use them."""

from __future__ import annotations

from dataclasses import dataclass

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.broker import INDEX_CACHE, INDEX_CACHE_BYTES


@dataclass(frozen=True, slots=True)
class Quota:
    """A limit for the whole broker, measured over `windows` windows."""

    bytes_per_second: int
    windows: int
    window_seconds: int


@dataclass(frozen=True, slots=True)
class TieringSettings:
    """The settings of tiered storage at one moment.

    The quotas' rates, `fetch_max_wait_ms` and `index_cache_bytes` are dynamic.
    """

    task_interval_ms: int
    retry_backoff_ms: int
    retry_backoff_max_ms: int
    task_threads: int
    """`remote.log.manager.thread.pool.size`, which also limits the rebuilds of followers and the first looks."""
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
        has_index_cache = INDEX_CACHE in {*config.originals, *config.dynamic_default, *config.dynamic_broker}
        return cls(
            task_interval_ms=number("remote.log.manager.task.interval.ms"),
            retry_backoff_ms=number("remote.log.manager.task.retry.backoff.ms"),
            retry_backoff_max_ms=number("remote.log.manager.task.retry.backoff.max.ms"),
            task_threads=threads,
            copier_threads=threads if copiers == -1 else copiers,
            expiration_threads=threads if expirers == -1 else expirers,
            delete_delay_ms=number("odradek.remote.delete.delay.ms"),
            copy_quota=Quota(
                number("remote.log.manager.copy.max.bytes.per.second"),
                number("remote.log.manager.copy.quota.window.num"),
                number("remote.log.manager.copy.quota.window.size.seconds"),
            ),
            reader_threads=number("remote.log.reader.threads"),
            reader_max_pending_tasks=number("remote.log.reader.max.pending.tasks"),
            fetch_max_wait_ms=number("remote.fetch.max.wait.ms"),
            list_offsets_timeout_ms=number("remote.list.offsets.request.timeout.ms"),
            fetch_cache_bytes=number("odradek.remote.fetch.cache.bytes"),
            index_cache_bytes=number(INDEX_CACHE) if has_index_cache else INDEX_CACHE_BYTES,
            fetch_quota=Quota(
                number("remote.log.manager.fetch.max.bytes.per.second"),
                number("remote.log.manager.fetch.quota.window.num"),
                number("remote.log.manager.fetch.quota.window.size.seconds"),
            ),
        )
