"""A follower whose next records are only in the remote store continues after them, without delaying its fetcher."""

from types import SimpleNamespace

import pytest

from odradek.broker.replication.follower.fetch_states import InitialFetchState
from odradek.broker.replication.follower.fetcher import FailedPartitions, FollowerSide, ReplicaFetcher
from odradek.broker.replication.follower.session import Answer
from odradek.broker.replication.log_dirs import future_log
from odradek.broker.replication.results import EpochEndOffset
from odradek.broker.tiering.follower_rebuilds import METERS, FollowerRebuilds
from odradek.broker.tiering.jobs import JobPool
from odradek.log.partition.leader_epoch import EpochEntry
from odradek.log.producers.entry import ProducerStateEntry
from odradek.log.producers.snapshot import encode_snapshot
from odradek.log.remote.manifest import Manifest
from odradek.log.remote.manifest_format import save
from odradek.log.remote.remote_logs import RemoteLogs
from odradek.log.remote.store.layout import SNAPSHOT_FILE
from odradek.log.remote.upload import Upload
from odradek.network.protocol.errors import ErrorCode
from odradek.platform.chance import SeededChance
from odradek.timer.worker import Workers
from tests.support.memory_store import MemoryStore
from tests.unit.broker.harness import TOPIC_ID, TP, LeadingBroker
from tests.unit.log.harness import append, batch

REQUESTS, ERRORS = METERS
BACKOFF_MS = 100
EPOCHS = [EpochEntry(1, 0), EpochEntry(3, 150), EpochEntry(4, 200)]


class Leader:
    """Has offsets 10 to 299, of which those from 180 on are local."""

    def __init__(self):
        self.offsets = {-2: 10, -4: 180, -1: 300}
        self.epoch_end = EpochEndOffset(3, 200)
        self.diverging = None
        self.fetched = []

    def fetch(self, wanted, changed):
        self.fetched.append((wanted[TP].fetch_offset, wanted[TP].last_fetched_epoch))
        if self.diverging is not None:
            diverging, self.diverging = self.diverging, None
            return {TP: Answer(diverging_epoch=diverging)}
        is_moved = wanted[TP].fetch_offset < self.offsets[-4]
        error = ErrorCode.OFFSET_MOVED_TO_TIERED_STORAGE if is_moved else ErrorCode.NONE
        return {TP: Answer(error_code=error, high_watermark=300, log_start_offset=self.offsets[-2])}

    def offset(self, tp, timestamp, current_leader_epoch):
        return self.offsets[timestamp]

    def epoch_end_offsets(self, asked):
        return {TP: self.epoch_end}

    def close(self):
        pass


class Follower:
    """With remote segments that end at 100, 200 and 250. A transaction is open from offset 120."""

    def __init__(self, directory, *, has_store=True):
        self.other_dir = str(directory / "other")
        self.broker = broker = LeadingBroker(directory, other_dirs=(self.other_dir,))
        broker.obey(2, [2], 5)
        manager, self.store, self.leader = broker.manager, MemoryStore(), Leader()
        manager.log_manager.update_topic_config(TP.topic, {"remote.storage.enable": "true"})
        self.log, self.counted, self.failed = manager.partitions.get_log(TP), [], FailedPartitions()
        logs = RemoteLogs(self.store, "cluster")
        self.place, self.manifest = logs.place_of(self.log), Manifest(revision=1)
        for end in (100, 200, 250):
            producers = encode_snapshot([ProducerStateEntry(end, 0, 0, broker.clock.wall_ms(), 120)][: end // 200])
            upload = Upload(self.store, self.place, self.manifest.end_offset, 4, SeededChance(end))
            self.manifest = self.manifest.with_segment(upload.finish(end, (), producers, 0), EPOCHS)
        save(self.store, self.place, self.manifest, None, SeededChance(0))
        self.pool = JobPool("rebuilds", 1, broker.clock, Workers())
        rebuilds = FollowerRebuilds(logs, self.pool, lambda _, meter: self.counted.append(meter), broker.clock)
        side = FollowerSide(manager.partitions, manager.traffic, lambda _: None, rebuilds if has_store else None)
        self.fetcher = ReplicaFetcher("fetcher", self.leader, side, self.failed, broker.clock, BACKOFF_MS, 1 << 20)
        self.follow(5)

    def follow(self, epoch):
        self.fetcher.add({TP: InitialFetchState(TOPIC_ID, SimpleNamespace(id=2), epoch, self.log.log_end_offset)})

    def read_store(self):
        while self.pool.workers[0].turn() == 0:
            pass

    def attempt(self):
        self.broker.clock.advance(BACKOFF_MS)
        self.fetcher.step()
        self.read_store()
        self.fetcher.step()

    def move_before(self, method, monkeypatch):
        """A move to another log directory ends just before the fetcher's next call of this method of the partition."""
        partition, logs = self.broker.partition, self.broker.manager.log_manager
        really = getattr(type(partition), method)

        def after_the_move(*arguments, **options):
            monkeypatch.undo()
            logs.moves.prefer(TP, self.other_dir)
            assert future_log.begin(partition, logs, self.other_dir)
            partition.future_log.update_config(self.log.config)
            assert future_log.exchange(partition, logs, 1 << 20)
            self.log = partition.log
            return really(*arguments, **options)

        monkeypatch.setattr(type(partition), method, after_the_move)

    @property
    def offsets(self):
        return self.log.log_start_offset, self.log.local_log_start_offset, self.log.log_end_offset


def test_it_continues_after_the_segment_that_ends_at_or_after_the_local_start(tmp_path):
    follower = Follower(tmp_path)
    follower.attempt()
    assert follower.offsets == (10, 200, 200)
    assert follower.log.leader_epoch_cache.entries == [(1, 10), (3, 150)]
    assert ([each.producer_id for each in follower.log.producers.entries()], follower.log.last_stable_offset) == (
        [200], 120,
    )  # fmt: skip
    assert (follower.leader.fetched, follower.counted) == ([(0, -1), (200, 3)], [REQUESTS])


def test_the_fetcher_does_not_use_the_store_and_leaves_the_partition_out_meanwhile(tmp_path):
    follower = Follower(tmp_path)
    follower.store.fail(times=100)
    for _ in range(3):
        follower.broker.clock.advance(BACKOFF_MS)
        follower.fetcher.step()
    assert (follower.leader.fetched, follower.counted, follower.fetcher.max_lag) == ([(0, -1)], [REQUESTS], 300)


@pytest.mark.parametrize("fault", ["manifest", "snapshot", "other epoch", "shorter epoch", "fenced", "not uploaded"])
def test_a_failed_attempt_changes_nothing_and_is_repeated(tmp_path, fault):
    follower = Follower(tmp_path)
    leader = follower.leader
    if fault in ("manifest", "snapshot"):
        follower.store.fail("get", "manifests/" if fault == "manifest" else SNAPSHOT_FILE)
    leader.offsets[-4] = 251 if fault == "not uploaded" else 180
    ends = {"other epoch": EpochEndOffset(2, 250), "shorter epoch": EpochEndOffset(3, 199)}
    leader.epoch_end = (ends | {"fenced": ErrorCode.FENCED_LEADER_EPOCH}).get(fault, leader.epoch_end)
    follower.attempt()
    assert (follower.offsets, follower.counted, len(leader.fetched)) == ((0, 0, 0), [REQUESTS, ERRORS], 1)
    leader.offsets[-4], leader.epoch_end = 180, EpochEndOffset(3, 200)
    follower.attempt()
    assert follower.offsets == (10, 200, 200)


@pytest.mark.parametrize("change", ["new epoch", "no longer a follower", "disabled"])
def test_a_state_that_was_read_before_a_change_is_dropped(tmp_path, change):
    follower = Follower(tmp_path)
    follower.fetcher.step()
    follower.read_store()
    if change == "new epoch":
        follower.follow(6)
    elif change == "disabled":
        follower.broker.manager.log_manager.update_topic_config(TP.topic, {})
    else:
        follower.fetcher.remove([TP])
    follower.fetcher.step()
    assert (follower.offsets, len(follower.failed)) == ((0, 0, 0), 0)


def test_a_truncation_below_the_local_start_leads_to_another_rebuild(tmp_path):
    follower = Follower(tmp_path)
    follower.attempt()
    follower.leader.diverging = (1, 150)
    follower.fetcher.step()
    assert follower.offsets == (10, 10, 10)
    follower.attempt()
    assert (follower.offsets, follower.leader.fetched[-2:]) == ((10, 200, 200), [(10, -1), (200, 3)])


def test_a_broker_without_a_store_says_so_and_keeps_its_log(tmp_path, caplog):
    follower = Follower(tmp_path, has_store=False)
    for _ in range(2):
        follower.attempt()
    assert (follower.offsets, caplog.text.count("this broker has none")) == ((0, 0, 0), 1)


def test_it_continues_in_a_log_that_moved_during_the_rebuild(tmp_path, monkeypatch):
    follower = Follower(tmp_path)
    follower.move_before("start_after_remote", monkeypatch)
    follower.attempt()
    assert (follower.offsets, follower.leader.fetched) == ((10, 200, 200), [(0, -1), (200, 3)])


@pytest.mark.parametrize(
    ("method", "response", "leader_end", "fetched", "high_watermark"),
    [
        ("truncate_to", {"diverging_epoch": (1, 1)}, 300, (1, 1), 0),
        ("truncate_to", {"error_code": ErrorCode.OFFSET_OUT_OF_RANGE}, 1, (1, 1), 0),
        ("truncate_fully_and_start_at", {"error_code": ErrorCode.OFFSET_OUT_OF_RANGE}, 300, (10, -1), 10),
        ("append_as_follower", {"records": (2).to_bytes(8) + batch(b"v")[8:], "high_watermark": 3}, 300, (3, -1), 3),
    ],
)
def test_any_response_applies_to_a_log_that_moved_meanwhile(
    tmp_path, monkeypatch, method, response, leader_end, fetched, high_watermark
):
    follower = Follower(tmp_path)
    for epoch in (1, 2):
        append(follower.log, b"v", epoch=epoch)
    follower.follow(6)
    follower.move_before(method, monkeypatch)
    follower.leader.offsets[-1] = leader_end
    follower.leader.fetch = lambda *_: {TP: Answer(**response)}
    follower.fetcher.step()
    state = follower.fetcher.remove([TP])[TP]
    assert follower.log.parent_dir == follower.other_dir
    assert ((state.fetch_offset, state.last_fetched_epoch), follower.log.high_watermark) == (fetched, high_watermark)
