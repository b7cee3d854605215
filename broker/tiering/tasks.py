"""Keeps the jobs of a broker's tiered partitions in step with its partitions, roles and topic configs."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from odradek.broker.replication.partition import Partition
from odradek.broker.replication.partitions import Partitions
from odradek.broker.replication.replica.state import awaits_store
from odradek.broker.tiering.copy_quota import CopyQuota
from odradek.broker.tiering.jobs import JobPool
from odradek.broker.tiering.partition_jobs import FirstLooks, PartitionJobs, Shared
from odradek.broker.tiering.retries import Retries
from odradek.broker.tiering.settings import TieringSettings
from odradek.broker.tiering.task_metrics import Figures, TaskMetrics, figures_of
from odradek.broker.tiering.twins import LOOK_MS, TwinWatch
from odradek.log.remote.remote_logs import RemoteLogs
from odradek.log.remote.store.layout import manifests_prefix
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import Chance
from odradek.reporting.metrics import Metrics
from odradek.timer.clock import Clock
from odradek.timer.worker import Worker, Workers

SCAN_MS = 1_000
STOP_MS = 2_000
"""How long a stop waits for requests to the store. A job that outlasts it changes nothing on this broker."""


class RemoteTasks:
    """Runs the jobs of a broker's tiered partitions.

    The partitions are scanned, so role changes and appends pay nothing for tiering.
    """

    def __init__(
        self,
        remote_logs: RemoteLogs,
        partitions: Partitions,
        describe: Callable[[str], tuple[int, Mapping[str, str]]],
        generation: Callable[[TopicPartition, int], int | None],
        twins: TwinWatch,
        settings: Callable[[], TieringSettings],
        clock: Clock,
        chance: Chance,
        metrics: Metrics,
        workers: Workers,
    ) -> None:
        self._partitions = partitions
        self._clock = clock
        # Lock-free: the scanner replaces both in one step each.
        self._jobs: dict[Partition, PartitionJobs] = {}
        self._led: dict[str, list[PartitionJobs]] = {}
        self._stored_topics: frozenset[str] = frozenset()
        self._has_listed = False
        self._listing = Retries("the listing of the store's topics", settings)
        copiers = JobPool("remote-copier", settings().copier_threads, clock, workers)
        self.expirers = JobPool("remote-expiration", settings().expiration_threads, clock, workers)
        looks = FirstLooks(JobPool("remote-first-look", settings().task_threads, clock, workers))
        quota, task_metrics = CopyQuota(settings, clock, metrics), TaskMetrics(metrics, self._figures)
        pools = copiers, self.expirers, looks
        self._shared = Shared(remote_logs, settings, *pools, quota, task_metrics, chance, describe, generation, twins)
        self._looking = Retries("the check of the remote store", settings)
        watcher = Worker("remote-twin-watch", self._look_for_twin, clock, workers=workers)
        self._scanner = Worker("remote-scanner", self._scan, clock, workers=workers)
        self._workers = [watcher, *copiers.workers, *self.expirers.workers, *looks.pool.workers, self._scanner]
        idle = "RemoteLogManagerTasksAvgIdlePercent"
        metrics.gauge("kafka.log.remote", "RemoteLogManager", idle, lambda: copiers.idle_share)

    def wake(self) -> None:
        """Scan the partitions now, because a new leader waits for its job."""
        self._scanner.wake()

    def start(self) -> None:
        self.expirers.schedule(self._list_topics)
        for worker in self._workers:
            worker.start()

    def shutdown(self) -> None:
        self._scanner.stop()
        for jobs in self._jobs.values():
            jobs.close()
        for worker in self._workers:
            worker.request_stop()
        deadline_ms = self._clock.monotonic_ms() + STOP_MS
        for worker in self._workers:
            worker.join(max(deadline_ms - self._clock.monotonic_ms(), 10))

    def problems(self) -> list[str]:
        """A twin; or else the last error of each partition, from its jobs or a read, and that of the store."""
        if (twin := self._shared.twins.problem) is not None:
            return [twin]
        return list(filter(None, [*(jobs.problem for jobs in self._jobs.values()), self._looking.problem]))

    def _look_for_twin(self) -> float:
        """Look for a twin, and return the delay until the next look.

        It has its own thread, since a twin waits only so long. It also shows an idle broker that the store is down.
        """
        with self._looking.attempt():
            self._shared.twins.look()
        return self._shared.twins.delay_ms if self._looking.problem is None else min(self._looking.delay_ms, LOOK_MS)

    def may_expire(self, tp: TopicPartition) -> bool:
        """Whether retention may apply a config that is not tiered (`LogEnvironment.may_expire`).

        A store that is down keeps no retention of other topics waiting.
        """
        if not self._has_listed or tp.topic not in self._stored_topics:
            return self._has_listed
        partition = self._partitions.get(tp)
        jobs = None if partition is None else self._jobs.get(partition)
        return jobs is not None and jobs.may_expire

    def _list_topics(self) -> Iterator[float]:
        """List the topics that have manifests in the store, retrying until that has succeeded once.

        The configs of a topic with remote data may say nothing of that, as after ZooKeeper has gone back.
        """
        logs = self._shared.remote_logs
        with self._listing.attempt():
            self._stored_topics = frozenset(logs.store.folders(manifests_prefix(logs.cluster_id)))
        self._has_listed = True
        if self._listing.problem is not None:
            self.expirers.schedule(self._list_topics, self._listing.delay_ms)
        yield from ()

    def _scan(self) -> float:
        shared, before = self._shared, self._jobs
        current: dict[Partition, PartitionJobs] = {}
        led: dict[str, list[PartitionJobs]] = {}
        places = set()
        for partition in self._partitions.online():
            log = partition.log
            if log is None or log.topic_id is None:
                continue
            is_known = (
                partition in before
                or awaits_store(partition.replica.state)
                or log.topic_partition.topic in self._stored_topics
            )
            if is_known or log.config.remote_storage_enable or log.config.remote_log_delete_on_disable:
                jobs = current[partition] = before.get(partition) or PartitionJobs(partition, shared)
                places.add(shared.remote_logs.place_of(log))
                if partition.is_leader and log.config.remote_storage_enable:
                    led.setdefault(log.topic_partition.topic, []).append(jobs)
        self._jobs, self._led = current, led
        shared.metrics.set_topics(led)
        shared.remote_logs.keep_only(places)
        for partition in before.keys() - current.keys():
            before[partition].close()
        for jobs in current.values():
            jobs.update()
        return min(SCAN_MS, shared.settings().task_interval_ms)

    def _figures(self, topic: str | None) -> Iterator[Figures]:
        led = self._led
        for of_topic in led.values() if topic is None else [led.get(topic, [])]:
            for log in filter(None, (jobs.partition.log for jobs in of_topic)):
                yield figures_of(log, self._shared.remote_logs.of(log).manifest)
