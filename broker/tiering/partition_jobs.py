"""The two recurring jobs of a tiered partition: the leader's work in the store, and retention on every replica.

They run in different pools, so slow uploads do not keep other partitions from freeing their disks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from odradek.broker.replication.availability import admit, is_free
from odradek.broker.replication.partition import Partition
from odradek.broker.replication.replica import events
from odradek.broker.replication.replica.state import StoreWait, awaits_store
from odradek.broker.tiering.copy_quota import CopyQuota
from odradek.broker.tiering.damaged_objects import damage_problem, forget_repaired
from odradek.broker.tiering.jobs import JobPool
from odradek.broker.tiering.retries import Retries
from odradek.broker.tiering.settings import TieringSettings
from odradek.broker.tiering.task_metrics import TaskMetrics
from odradek.broker.tiering.twins import LOOK_MS, TwinWatch
from odradek.log.config import LogConfig
from odradek.log.directory.admission import REFUSE, Use
from odradek.log.partition.partition_log import PartitionLog
from odradek.log.remote.intent import load_intent
from odradek.log.remote.leader.local_segments import roll_if_due
from odradek.log.remote.leader.retention import apply_local_retention, apply_total_retention, leave_store
from odradek.log.remote.leader.task import LeaderTask
from odradek.log.remote.leader.writer import Deposed, Leadership
from odradek.log.remote.manifest import Manifest
from odradek.log.remote.remote_logs import RemoteLogs
from odradek.log.remote.store.interface import StoreError
from odradek.log.topic_partition import TopicPartition
from odradek.platform.chance import Chance

_AFTER_UPLOAD_MS = 1_000
"""How soon local retention follows an upload."""
BRIEF_WAIT_MS = 3_000
"""How long a new leader that knows of no loss refuses requests at most, while the store does not respond."""
_HUNG_DISK_MS = 1_000
"""How soon a job comes back that has left a log directory alone."""


@dataclass(slots=True)
class FirstLooks:
    """The pool on which new leaders read where the store ends, since their tasks may queue for minutes."""

    pool: JobPool
    answered_ms: int = 0
    """When the store last told one. Lock-free: replaced in one step."""


@dataclass(frozen=True, slots=True)
class Shared:
    """What the jobs of all partitions use."""

    remote_logs: RemoteLogs
    settings: Callable[[], TieringSettings]
    copiers: JobPool
    expirers: JobPool
    looks: FirstLooks
    quota: CopyQuota
    metrics: TaskMetrics
    chance: Chance
    describe: Callable[[str], tuple[int, Mapping[str, str]]]
    """A topic's partition count and configs."""
    generation: Callable[[TopicPartition, int], int | None]
    """See `Leadership.generation`."""
    twins: TwinWatch


def _has_left_store(log: PartitionLog) -> bool:
    """Whether a log's configs say that tiering is disabled and its remote data is to be deleted.

    Until the store confirms that, the configs may be those of a ZooKeeper from before the topic was tiered.
    """
    return log.config.remote_log_delete_on_disable and not log.config.remote_storage_enable


def _is_tiered(config: LogConfig) -> bool:
    return config.remote_storage_enable and config.after_leaving_store is None


def _hangs(log: PartitionLog) -> bool:
    """Whether a log's directory refuses background work.

    The jobs of such a directory would take all threads of a pool, one after another.
    """
    return admit(Use.BACKGROUND, log) is REFUSE


class PartitionJobs:
    """The upload and retention jobs of one partition.

    It lives as long as this broker has the partition, from when it was first tiered.
    """

    def __init__(self, partition: Partition, shared: Shared) -> None:
        self.partition = partition
        self.leadership: Leadership | None = None
        self._shared = shared
        self.may_expire = False
        """Whether retention may apply a config that is not tiered: the store agrees, or it has changed in this run."""
        self._is_closed = False
        self._is_tiered: bool | None = None
        self._task: LeaderTask | None = None
        self._leads_since_ms = 0
        # Lock-free: each job replaces its own in one step, and then reads both.
        self._looked_for: Leadership | None = None
        self._attempted_for: Leadership | None = None
        self._copying = Retries(f"{partition.topic_partition}: the upload task", shared.settings)
        self._expiring = Retries(f"{partition.topic_partition}: the retention task", shared.settings)

    def update(self) -> None:
        """Notice a new role or config. For one thread, which must not wait for a disk that hangs."""
        partition, before = self.partition, self.leadership
        if before is None or not before.is_current():
            log, epoch = partition.leader_log(), partition.leader_epoch  # lock-free: `is_current` refutes a torn pair
            self.leadership = None if log is None else self._new_leadership(log, epoch)
        log = partition.log
        is_tiered = log is not None and _is_tiered(log.config)
        if (leadership := self.leadership) is not None and awaits_store(partition.replica.state):
            if leadership is not before:
                self._shared.looks.pool.schedule(self._look)
            since_ms = self._leads_since_ms
            if self._looked_for is not leadership:  # its turn comes while the store answers those before it
                since_ms = max(since_ms, self._shared.looks.answered_ms)
            is_late = partition.environment.clock.monotonic_ms() - since_ms >= BRIEF_WAIT_MS
            has_left = _has_left_store(leadership.log)
            if (has_left or is_late) and is_free(partition):
                self._end_wait(leadership, StoreWait.UNTIL_COMPARED if has_left else StoreWait.BRIEF)
        if self.leadership is not before or is_tiered != self._is_tiered:
            self._is_tiered = is_tiered
            self._shared.copiers.schedule(self._copy)
            self._shared.expirers.schedule(self._expire)

    def close(self) -> None:
        """Make the jobs leave the log alone from now on, even one that is waiting for the store."""
        self._is_closed = True

    @property
    def problem(self) -> str | None:
        log, damage = self.partition.log, None
        if log is not None and log.topic_id is not None and log.config.remote_storage_enable:
            damage = damage_problem(self._shared.remote_logs.of(log))
        return self._copying.problem or self._expiring.problem or damage

    def _new_leadership(self, log: PartitionLog, epoch: int) -> Leadership:
        partition, replica, tp = self.partition, self.partition.replica, self.partition.topic_partition
        self._leads_since_ms = partition.environment.clock.monotonic_ms()

        def is_current() -> bool:
            return not self._is_closed and partition.leader_log() is log and partition.leader_epoch == epoch

        def adopt(manifest: Manifest, snapshot: bytes, end: int, salvages: bool) -> bool:
            with partition.lock:
                if not is_current() or log.log_end_offset != end:
                    return False
                start = max(log.recorded_start, manifest.log_start_offset)
                partition.start_after_remote(manifest.end_offset, start, manifest.epochs, snapshot, salvages=salvages)
                log.leader_epoch_cache.assign(epoch, manifest.end_offset, has_batch=False)
                partition.leader_epoch_start_offset = manifest.end_offset
                replica.take(events.StoreAdopted(manifest.end_offset))
            partition.environment.delayed.check_all(tp)
            return True

        def serve(is_ready: bool) -> None:
            with partition.lock:
                if is_current():
                    is_served = is_ready or _has_left_store(log)
                    replica.take(events.StoreCompared(StoreWait.NONE if is_served else StoreWait.UNTIL_COMPARED))

        def ask_for_epoch(wanted: int) -> None:
            with partition.lock:
                replica.take(events.EpochNeeded(wanted if is_current() else -1))
            partition.environment.report(partition)

        describe, generation = partial(self._shared.describe, tp.topic), partial(self._shared.generation, tp)
        is_sole, unclean = self._shared.twins.is_sole, replica.state.unclean_epoch
        return Leadership(log, epoch, is_current, adopt, describe, serve, ask_for_epoch, generation, is_sole, unclean)

    def _end_wait(self, leadership: Leadership, longest: StoreWait) -> None:
        """Take requests without the store's word, unless the replica has to wait longer than `longest`."""
        with self.partition.lock:
            if leadership.is_current() and self.partition.replica.state.store_wait <= longest:
                self.partition.replica.take(events.StoreCompared(StoreWait.NONE))

    def _end_first_attempt(self) -> None:
        leadership = self._attempted_for
        if leadership is not None and leadership is self._looked_for and awaits_store(self.partition.replica.state):
            self._end_wait(leadership, StoreWait.ONE_ATTEMPT)

    def _look(self) -> Iterator[float]:
        """Read where the store ends for a new leader, and keep the leader from serving if its log ends before that.

        Such a leader waits for its comparison, however late that comes or often it fails.
        """
        partition, leadership = self.partition, self.leadership
        # After an unclean election, the log wins over the store.
        if (
            leadership is not None
            and awaits_store(partition.replica.state)
            and leadership.unclean_epoch < leadership.epoch
        ):
            end = self._uploaded_end(leadership.log)
            if leadership.log.log_end_offset < end:
                with partition.lock:
                    if leadership.is_current() and awaits_store(
                        partition.replica.state
                    ):  # then its task has yet to end the wait
                        leadership.serve(False)
        self._looked_for = leadership
        self._end_first_attempt()
        yield from ()

    def _uploaded_end(self, log: PartitionLog) -> int:
        """Return the end offset of the uploads as far as the store tells, or 0. The leader's task reports failures."""
        remote, ends = self._shared.remote_logs.of(log), []
        with suppress(StoreError):
            ends.append((remote.refresh() or Manifest()).end_offset)
        with suppress(StoreError):
            ends.append(load_intent(remote.store, remote.place).intent.end_offset)
        if ends:
            self._shared.looks.answered_ms = self.partition.environment.clock.monotonic_ms()
        return max(ends, default=0)

    def _copy(self) -> Iterator[float]:
        shared, leadership = self._shared, self.leadership
        if leadership is not None and _hangs(leadership.log):
            shared.copiers.schedule(self._copy, _HUNG_DISK_MS)
            return
        with self._copying.attempt():
            if leadership is None:
                self._task = None
                return
            if self._task is None or self._task.leadership is not leadership:
                logs, count = shared.remote_logs, partial(shared.metrics.count, leadership.log.topic_partition.topic)
                self._task = LeaderTask(logs.of(leadership.log), logs.reader, leadership, shared.chance, count)
            try:
                for size in self._task.run(shared.settings().delete_delay_ms):
                    if size:
                        self._copying.progressed()
                    yield from shared.quota.pay(size)
            except Deposed:
                if not leadership.is_current():
                    return
                raise  # the store knows of a later leader, and this broker does not
        self._attempted_for = leadership
        self._end_first_attempt()
        if self._task is not None and self._task.has_more:
            shared.copiers.schedule(self._copy)
            shared.expirers.schedule(self._expire, min(shared.settings().task_interval_ms, _AFTER_UPLOAD_MS))
        elif leadership is not None and leadership.is_current():
            shared.copiers.schedule(self._copy, self._copying.delay_ms)

    def _confirm_untiered(self, log: PartitionLog, config: LogConfig) -> None:
        """Allow retention and leave the store, once the disabling of tiering is confirmed.

        The leader's task records the disabling in the store, unless ZooKeeper has gone back.
        """
        remote, has_all = self._shared.remote_logs.of(log), log.local_log_start_offset <= log.log_start_offset
        if (has_all and self.may_expire) or load_intent(remote.store, remote.place).intent.allows_untiered:
            self.may_expire = True
            if not self._is_closed:
                leave_store(log, config)

    def _may_delete_locally(self, log: PartitionLog) -> bool:
        """Whether local segments may be deleted: the jobs still have this log, and there is known to be no twin.

        With a twin, or before the first look for one, the local records may become the only ones.
        """
        return not self._is_closed and self.partition.log is log and self._shared.twins.has_twin is False

    def _expire(self) -> Iterator[float]:
        shared, log, task = self._shared, self.partition.log, self._task
        if self._is_closed:
            return
        if log is None or (self.may_expire and not log.config.remote_storage_enable):
            self._expiring.problem = None
            # It may be tiered again before a scan has noticed either change.
            shared.expirers.schedule(self._expire, shared.settings().task_interval_ms)
            return
        if _hangs(log):
            shared.expirers.schedule(self._expire, _HUNG_DISK_MS)
            return
        if shared.twins.has_twin:
            shared.expirers.schedule(self._expire, LOOK_MS)
            return
        config = log.config
        if not _is_tiered(config):
            with self._expiring.attempt():
                self._confirm_untiered(log, config)
            shared.expirers.schedule(self._expire, self._expiring.delay_ms)
            return
        self.may_expire |= not config.remote_log_copy_disable  # a log that is kept tiered has no uploads
        with self._expiring.attempt():
            remote = shared.remote_logs.of(log)
            if (leadership := self.leadership) is not None and leadership.is_current() and roll_if_due(log):
                shared.copiers.schedule(self._copy)
            if task is not None and apply_total_retention(task.leadership, remote.manifest, task.settings.may_delete):
                self.partition.environment.delayed.check_all(log.topic_partition)
                shared.copiers.schedule(self._copy)
            yield 0
            apply_local_retention(log, remote, partial(self._may_delete_locally, log))
            forget_repaired(remote)
        shared.expirers.schedule(self._expire, self._expiring.delay_ms)
