"""Share partitions over a log and a store that are lists, with time and the store's responses in the test's hands."""

from __future__ import annotations

from types import SimpleNamespace

from odradek.broker.config.keys.share_group import OffsetReset
from odradek.broker.config.share_settings import ShareSettings
from odradek.broker.coordinators.share.persister import UNINITIALIZED, ShareKey, StateBatch, StoredState
from odradek.broker.monitoring.metrics import MetricsRegistry
from odradek.broker.share_partitions.acknowledgements import Acknowledgement, AcknowledgeType
from odradek.broker.share_partitions.delayed_fetch import ShareFetch
from odradek.broker.share_partitions.log_source import Bounds, Span
from odradek.broker.share_partitions.manager import SharePartitions
from odradek.broker.share_partitions.meters import ShareMeters
from odradek.broker.share_partitions.partition import Acquired, Limits, Services
from odradek.broker.share_partitions.sessions import ShareSessions
from odradek.broker.share_partitions.state_sync import SharedWrites
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.timer.clock import ManualClock
from odradek.timer.executor import InlineExecutor
from odradek.timer.purgatory import Purgatory
from odradek.timer.scheduler import ManualScheduler
from odradek.timer.timer import SystemTimer

KEY, TP = ShareKey("group", b"t" * 16, 0), TopicPartition("topic", 0)
GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType
LOCK_MS = 30_000


class Log:
    """A batch for each record, of 100 bytes; `gaps` have none."""

    def __init__(self):
        self.start = self.end = self.leader_epoch = 0
        self.is_leader = True
        self.gaps = set()

    def bounds(self, committed):
        if not self.is_leader:
            raise ApiError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return Bounds(self.leader_epoch, self.start, self.end)

    def read(self, first, last, max_bytes, committed, is_first):
        wanted = range(first, min(last + 1, self.end))
        size = 100 * len(set(wanted) - self.gaps)
        records = SimpleNamespace(size=size, release=lambda: None) if size else None
        return Span(records, wanted[-1], [(offset, offset) for offset in wanted if offset in self.gaps])

    def reset_offset(self, reset):
        return self.start if reset.strategy == "earliest" else self.end


class Store:
    """A persister. While `is_holding`, calls wait for `finish`."""

    def __init__(self):
        self.state_epoch, self.leader_epoch, self.start, self.complete_count = 1, -1, UNINITIALIZED, 0
        self.states = {}
        self.is_holding, self.held, self.writes = False, [], 0

    def read(self, key, leader_epoch, on_done):
        def read():
            self._fence(leader_epoch)
            batches = [StateBatch(at, at, *self.states[at]) for at in sorted(self.states) if at >= self.start]
            return StoredState(self.state_epoch, self.start, batches)

        self._call(read, on_done)

    def write(self, key, change, on_done):
        def write():
            self._fence(change.leader_epoch)
            if change.state_epoch != self.state_epoch:
                raise ApiError(ErrorCode.FENCED_STATE_EPOCH)
            self.writes += 1
            self.start, self.complete_count = max(self.start, change.start_offset), change.complete_count
            for first, last, state, count in change.batches:
                self.states |= dict.fromkeys(range(first, last + 1), (state, count))

        self._call(write, on_done)

    def _fence(self, leader_epoch):
        if leader_epoch < self.leader_epoch:
            raise ApiError(ErrorCode.FENCED_LEADER_EPOCH)
        self.leader_epoch = leader_epoch

    def _call(self, action, on_done):
        self.held.append((action, on_done))
        if not self.is_holding:
            self.finish()

    def finish(self, error=None, *, takes_effect=True):
        """End the oldest call; with an error, the response is lost, and unless it takes effect the request too."""
        action, on_done = self.held.pop(0)
        try:
            result = action() if takes_effect else None
        except ApiError as fenced:
            result = fenced
        on_done(ApiError(error) if error else result)


class Leader:
    """One broker's share partitions."""

    def __init__(self, log=None, store=None, **settings):
        self.log, self.store = log or Log(), store or Store()
        self.settings = ShareSettings(**{"offset_reset": OffsetReset("earliest")} | settings)
        self.clock = ManualClock()
        self.scheduler = ManualScheduler(self.clock)
        self.metrics = MetricsRegistry()
        self.letters = []
        timer = SystemTimer("ShareFetch", self.clock, InlineExecutor())
        self.purgatory = Purgatory("ShareFetch", timer, reaper_enabled=False)
        services = Services(
            self.store,
            SimpleNamespace(send=lambda *call: self.letters.append(call)),
            self.scheduler,
            lambda group: self.settings,
            ShareMeters(self.metrics),
            self.purgatory.check_and_complete,
            SharedWrites(),
        )
        self.partitions = SharePartitions(
            lambda key: (TP, self.log), services, ShareSessions(100), self.purgatory, self.metrics
        )

    def join(self, member):
        session = self.partitions.sessions.open(KEY.group_id, member, f"connection of {member}")
        self.partitions.on_added(session.update([KEY], []))
        return session

    def advance(self, ms):
        self.clock.advance(ms)
        self.scheduler.tick()
        while self.purgatory.step():
            pass

    def append(self, count):
        self.log.end += count
        self.purgatory.check_and_complete(TP)

    def wait(self, session, max_records=500, *, max_wait_ms=500, min_bytes=1, is_gone=lambda: False):
        """A list that gets the acquired ranges, or the error code, when the fetch completes."""
        done = []

        def on_done(results):
            result = results.get(KEY)
            done.append([] if result is None else result.ranges if isinstance(result, Acquired) else result.code)

        fetch = ShareFetch(session, Limits(max_records, 1 << 20), min_bytes, max_wait_ms, is_gone)
        self.partitions.fetch(fetch, [KEY], on_done)
        return done

    def fetch(self, session, max_records=500):
        done = self.wait(session, max_records, max_wait_ms=5)
        while not done:
            self.advance(1)
        return done[0]

    def acknowledge(self, session, *acks):
        """A list that gets the error code."""
        done = []
        self.partitions.acknowledge(
            session,
            KEY,
            [Acknowledgement(*ack) for ack in acks],
            lambda error: done.append(ErrorCode.NONE if error is None else error.code),
        )
        return done
