"""Partitions rest in a follower's session, and nothing in its answers, or in what the leader notes, shows that."""

import random

import pytest

from odradek.broker.replication.leader import partition_reads
from odradek.broker.replication.leader.isr_changes import maybe_shrink_isr
from odradek.broker.requests.fetch.subscriptions import Reader
from odradek.log.directory.log_dir import LogDir
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.fetch import (
    FetchPartition,
    FetchRequest,
    FetchResponse,
    FetchTopic,
    ForgottenTopic,
    PartitionData,
    ReplicaState,
)
from tests import sized
from tests.unit.broker.harness import TOPIC_ID
from tests.unit.broker.requests.fetch.serving import Link, Server
from tests.unit.log.harness import batch

LAG_MS = 30_000


def _size(answer: PartitionData) -> int:
    records = answer.records or b""
    assert isinstance(records, bytes | bytearray | memoryview)
    return len(records)


class Follower:
    """Broker 2, with one partition in one session."""

    def __init__(self, leader: Server) -> None:
        self.leader, self.link = leader, Link()
        self.session_id = self.epoch = 0
        self.offset = self.log_start = 0
        self.leader_epoch = 1
        self.broker_epoch = 7
        self._asked: tuple[int, int, int] | None = None

    @property
    def reader(self):
        return self.leader.sessions.get(self.session_id).reader

    def begin(self, wait_ms: int = 0, **more) -> None:
        asked = (self.offset, self.log_start, self.leader_epoch)
        topics = []
        if asked != self._asked or not self.epoch:
            partition = FetchPartition(
                partition=0, fetch_offset=self.offset, log_start_offset=self.log_start, partition_max_bytes=1 << 20,
                current_leader_epoch=self.leader_epoch, last_fetched_epoch=-1,
            )  # fmt: skip
            topics = [FetchTopic(topic_id=TOPIC_ID, partitions=[partition])]
        self._asked = asked
        state = ReplicaState(replica_id=2, replica_epoch=self.broker_epoch)
        request = FetchRequest(
            replica_state=state, max_wait_ms=wait_ms, min_bytes=1, max_bytes=1 << 20, session_id=self.session_id,
            session_epoch=self.epoch, **{"topics": topics, **more},
        )  # fmt: skip
        self.leader.ask((self.link, request, 17))

    def end(self) -> PartitionData | None:
        """What the answer says of the partition, if anything."""
        response: FetchResponse = self.link.said.pop()
        assert not response.error_code
        assert not self.link.said
        self.session_id, self.epoch = response.session_id, self.epoch + 1
        if not response.responses:
            return None
        ((answer,),) = [topic.partitions for topic in response.responses]
        if not answer.error_code:
            self.log_start = max(self.log_start, answer.log_start_offset)
            self.offset = max(self.offset, self.log_start) + _size(answer) // len(batch(b"x"))
        return answer

    def fetch(self) -> PartitionData | None:
        self.begin()
        return self.end()


@pytest.fixture
def leader(tmp_path) -> Server:
    leader = Server(tmp_path)
    leader.lead([1, 2])
    return leader


@pytest.fixture
def follower(leader: Server) -> Follower:
    """It has all, and its partition rests."""
    leader.write()
    follower = Follower(leader)
    while not follower.epoch or follower.reader.marked:
        follower.fetch()
        assert follower.epoch < 9
    return follower


@pytest.mark.parametrize("seed", sized.seeds(6))
def test_answers_are_those_of_a_leader_that_looks_at_all(tmp_path, seed: int) -> None:
    chance = random.Random(seed)
    leaders = [Server(tmp_path / name) for name in ("rests", "looks")]
    followers = [Follower(each) for each in leaders]
    epoch, rested = 1, 0
    for each in leaders:
        each.lead([1, 2])
    for _ in range(400):
        event = chance.random()
        isr = chance.choice([[1, 2], [1]])
        passed = chance.choice([1, 500, 6_000, 31_000])
        for each, follower in zip(leaders, followers, strict=True):
            log = each.partition.log
            assert log is not None
            if event < 0.12:
                each.write()
            elif event < 0.17:
                each.lead(isr, epoch + 1)
                follower.leader_epoch = epoch + 1
            elif event < 0.22:
                each.clock.advance(passed)
            elif event < 0.27:
                maybe_shrink_isr(each.partition)
            elif event < 0.3:
                partition_reads.delete_records(each.partition, -1)
            elif event < 0.33:
                each.partition.recheck_high_watermark()
        epoch += 0.12 <= event < 0.17
        seen = []
        for each, follower in zip(leaders, followers, strict=True):
            if each is leaders[1] and follower.epoch:
                follower.reader.marked.update(dict.fromkeys(follower.reader.all_wanted()))
            answer = follower.fetch() if event >= 0.3 else None
            replica = each.partition.remote_replicas[2]
            seen.append((
                answer, follower.offset, replica.log_end_offset, replica.log_start_offset, replica.caught_up_ms,
                repr(each.partition.isr_state), each.partition.log and each.partition.log.high_watermark,
            ))  # fmt: skip
        assert seen[0] == seen[1]
        rested += bool(followers[0].epoch) and not followers[0].reader.marked
    assert rested > 40


def test_a_record_ends_the_wait_of_a_fetch_that_looks_at_nothing(leader: Server, follower: Follower) -> None:
    follower.begin(wait_ms=500)
    assert not follower.link.said
    leader.write()
    answer = follower.end()
    assert answer is not None
    assert _size(answer) == len(batch(b"x"))
    assert follower.fetch() is None  # it moves the high watermark, of which the next one hears
    assert len(follower.reader.marked) == 1
    answer = follower.fetch()
    assert answer is not None
    assert answer.high_watermark == 2
    assert follower.fetch() is None
    assert len(follower.reader.marked) == 0


def test_a_session_that_takes_a_rest_over_wakes_the_other(leader: Server, follower: Follower) -> None:
    """The follower's connection broke while its fetch waited, and it has begun another session meanwhile."""
    leader.write()
    for _ in range(2):
        follower.fetch()
    assert len(follower.reader.marked) == 1
    follower.begin(wait_ms=500)  # with an active partition, which rests when the wait is over
    again = Follower(leader)
    again.offset = follower.offset
    for _ in range(3):
        again.fetch()
    leader.clock.advance(501)
    leader.delayed.fetch.step()
    again.begin(wait_ms=500)
    leader.write()
    answer = again.end()
    assert answer is not None
    assert _size(answer)


def test_a_high_watermark_is_told_but_ends_no_wait(leader: Server, follower: Follower) -> None:
    follower.begin(wait_ms=500)
    log = leader.partition.log
    assert log is not None
    log.offsets.update_high_watermark(0)
    leader.partition.recheck_high_watermark()
    assert log.high_watermark == 1
    assert len(follower.reader.marked) == 1
    assert not follower.link.said
    leader.clock.advance(501)
    leader.delayed.fetch.step()
    answer = follower.end()
    assert answer is None  # it is what the follower knows
    assert len(follower.reader.marked) == 0


@pytest.mark.parametrize("before_it_waits", [False, True])
def test_another_role_is_told_at_once(
    leader: Server, follower: Follower, monkeypatch: pytest.MonkeyPatch, before_it_waits: bool
) -> None:
    wait = Reader._wait

    def change_then_wait(*given):
        leader.obey(2, [1, 2], 2)
        wait(*given)

    if before_it_waits:
        monkeypatch.setattr(Reader, "_wait", change_then_wait)
        follower.begin(wait_ms=500)
    else:
        follower.begin(wait_ms=500)
        leader.obey(2, [1, 2], 2)
    answer = follower.end()
    assert answer is not None
    assert answer.error_code == ErrorCode.FENCED_LEADER_EPOCH


def test_a_start_that_retention_has_raised_is_told_by_the_next_fetch(leader: Server, follower: Follower) -> None:
    assert leader.partition.log.offsets.maybe_increment_log_start_offset(1, "retention")
    assert follower.fetch().log_start_offset == 1


def test_a_write_after_a_long_rest_keeps_the_follower_in_the_isr(leader: Server, follower: Follower) -> None:
    for _ in range(4 * LAG_MS // 500):
        leader.clock.advance(500)
        follower.fetch()
    leader.write()
    maybe_shrink_isr(leader.partition)
    assert leader.partition.isr_state.proposal is None


@pytest.mark.parametrize("keeps_fetching", [False, True])
def test_a_follower_that_stops_copying_leaves_the_isr(leader: Server, follower: Follower, keeps_fetching) -> None:
    leader.write()
    for passed_ms, proposed in ((LAG_MS, None), (1, (1,))):
        leader.clock.advance(passed_ms)
        if keeps_fetching:
            follower.begin()
            follower.link.said.clear()
            follower.epoch += 1
        maybe_shrink_isr(leader.partition)
        assert getattr(leader.partition.isr_state.proposal, "isr", None) == proposed


def test_an_offset_that_diverges_is_no_progress(leader: Server, follower: Follower) -> None:
    last = leader.clock.wall_ms()
    leader.clock.advance(900)
    row = FetchPartition(partition=0, fetch_offset=5, current_leader_epoch=1, last_fetched_epoch=1)
    follower.begin(topics=[FetchTopic(topic_id=TOPIC_ID, partitions=[row])])
    assert follower.end().diverging_epoch.end_offset == 1
    replica = leader.partition.remote_replicas[2]
    assert (replica.log_end_offset, replica.caught_up_ms) == (1, last)


def test_a_late_fetch_of_a_former_session_is_corrected_by_the_next(leader: Server, follower: Follower) -> None:
    Follower(leader).fetch()
    assert leader.partition.remote_replicas[2].log_end_offset == 0
    follower.fetch()
    assert leader.partition.remote_replicas[2].log_end_offset == 1


def test_a_follower_that_is_registered_anew_is_noted_everywhere(leader: Server, follower: Follower) -> None:
    follower.broker_epoch = 8
    assert follower.fetch() is None
    assert leader.partition.remote_replicas[2].broker_epoch == 8


def test_a_partition_that_was_forgotten_is_caught_up_no_longer(leader: Server, follower: Follower) -> None:
    last = leader.clock.wall_ms()
    other = FetchTopic(topic_id=TOPIC_ID, partitions=[FetchPartition(partition=9)])
    leader.clock.advance(900)
    follower.begin(topics=[other], forgotten_topics_data=[ForgottenTopic(topic_id=TOPIC_ID, partitions=[0])])
    follower.end()
    leader.write()
    leader.clock.advance(900)
    assert follower.fetch().partition_index == 9
    assert leader.partition.remote_replicas[2].caught_up_ms == last


def test_who_stops_fetching_counts_as_caught_up_until_then(leader: Server, follower: Follower) -> None:
    replica = leader.partition.remote_replicas[2]
    leader.clock.advance(900)
    follower.fetch()
    last = leader.clock.wall_ms()
    leader.clock.advance(5_000)
    assert replica.caught_up_ms == last
    leader.write()
    assert replica.caught_up_ms == last


def test_the_records_of_a_woken_partition_are_checked_by_a_reader_of_its_directory(leader, follower, monkeypatch):
    reads, is_reader = [], False
    monkeypatch.setattr(LogDir, "submit", lambda _, lane, work: reads.append(work))
    monkeypatch.setattr(LogDir, "is_reader", lambda _: is_reader)
    monkeypatch.setattr("odradek.log.partition.local.read_checks.is_cached", lambda *_: False)
    follower.begin(wait_ms=5_000)
    leader.clock.advance(3_000)
    leader.write(records=batch(bytes(40_000)))  # too much for the log's newest bytes
    assert not follower.link.said
    [read], is_reader = reads, True
    read()
    assert _size(follower.end()) == len(batch(bytes(40_000)))
