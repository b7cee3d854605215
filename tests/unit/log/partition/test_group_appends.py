"""A group of batches leaves what appending them the general way leaves."""

import errno
import os
from functools import partial
from random import Random

import pytest

from odradek.log.config import MAX_INT64, LogConfig
from odradek.log.deletion.cuts import cut_tail
from odradek.log.errors import StorageError
from odradek.log.partition.leader_appends import Run
from odradek.log.partition.offset_lookup import fetch_offset_by_timestamp
from odradek.log.partition.shared_write import MAX_BATCHES_PER_WRITE
from odradek.log.producers.entry import VerificationGuard
from odradek.log.producers.state import ProducerStateManager
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.batch import MAX_INT32, RecordBatch
from odradek.log.records.compression.codecs import Codec
from odradek.log.records.record import ControlType, EndTxnMarker, build_end_txn_marker
from odradek.log.segments import file_records
from odradek.log.segments.window import CLOSED
from tests import sized
from tests.support.appends import append_as_leader, append_run, checked
from tests.unit.log.harness import Harness, append, batch, contents, segment_bases

CLIENT, COORDINATOR = AppendOrigin.CLIENT, AppendOrigin.COORDINATOR
COMMIT, ABORT = ControlType.COMMIT, ControlType.ABORT
T0 = 1_700_000_000_000
CONFIGS = [
    LogConfig(segment_bytes=1 << 20, index_interval_bytes=200),
    LogConfig(segment_bytes=3000, index_interval_bytes=200, max_message_bytes=400),
    LogConfig(segment_ms=50),
    LogConfig(cleanup_policy=("compact",)),
    LogConfig(message_timestamp_type="LogAppendTime"),
    LogConfig(segment_index_bytes=200, index_interval_bytes=100),
]


@pytest.fixture
def writes(monkeypatch):
    """The sizes of the writes to segments from now on."""
    sizes, write = [], file_records.pwrite_fully
    monkeypatch.setattr(
        file_records, "pwrite_fully", lambda fd, data, at: (sizes.append(len(data)), write(fd, data, at))
    )
    return sizes


class Producers:
    """Batches that are mostly in order, with repeats, gaps, new epochs, transactions and damage."""

    def __init__(self, seed):
        self.random = Random(seed)
        self.next = {producer: (0, self.random.choice((0, MAX_INT32 - 20))) for producer in range(6)}
        self.sent = []
        self.now = T0

    def batch(self):
        random = self.random
        if self.sent and random.random() < 0.05:
            return random.choice(self.sent[-8:])
        self.now += random.randrange(3)
        values = [random.randbytes(random.choice((0, 5, 50, 200))) for _ in range(random.choice((1, 1, 1, 2, 3)))]
        options = {"timestamp": self.now - random.randrange(5), "key": random.choice((None, b"k", b"k"))}
        if random.random() < 0.03:
            options["codec"] = Codec.GZIP
        if random.random() < 0.7:
            producer = random.randrange(6)
            epoch, sequence = self.next[producer]
            if random.random() < 0.03:
                epoch, sequence = epoch + 1, 0
            self.next[producer] = epoch, (sequence + len(values)) & MAX_INT32
            sequence = min(MAX_INT32, sequence + (random.random() < 0.02))
            options.update(producer_id=producer, producer_epoch=epoch, base_sequence=sequence)
            options["transactional"] = random.random() < 0.01
        built = batch(*values, **options)
        if random.random() < 0.08:
            at = random.randrange(len(built))
            built[at] ^= 1 << random.randrange(8)
            if at > 20 and not 27 <= at < 43 and random.random() < 0.7:
                built[17:21] = RecordBatch(built).compute_crc().to_bytes(4)
        self.sent.append(bytes(built))
        return self.sent[-1]


def stored(log):
    files = [open(segment.path, "rb").read() for segment in log.segments]  # noqa: SIM115
    return segment_bases(log), files, log.producers.entries(), list(log.leader_epoch_cache.entries)


def outcome_of(work):
    try:
        return work()
    except Exception as error:
        return type(error), str(error)


def outcomes_of(run, epoch):
    return [outcome_of(partial(run.info, sender, epoch)) for sender in run.batches]


@pytest.mark.parametrize("seed", sized.seeds(18))
def test_a_group_has_the_outcomes_and_the_bytes_of_its_batches_one_by_one(tmp_path, seed, writes):
    config, producers = CONFIGS[seed % len(CONFIGS)], Producers(seed)
    alone, grouped = (Harness(tmp_path / name, config).open() for name in ("alone", "grouped"))
    successes = shared = 0
    for turn in range(40):
        epoch, batches = turn // 15, [producers.batch() for _ in range(producers.random.randrange(1, 12))]
        expected = [outcome_of(lambda: append_as_leader(alone, each, epoch)) for each in batches]  # noqa: B023
        before = len(writes)
        run = append_run(grouped, batches, epoch)
        assert outcomes_of(run, epoch) == expected
        written = sum(not isinstance(each, tuple) and not each.duplicate for each in expected)
        successes, shared = successes + written, shared + written - (len(writes) - before)
    assert stored(grouped) == stored(alone)
    assert successes > 30
    assert (shared > 0) == (config is not CONFIGS[-1])
    for offset in range(alone.log_end_offset):
        assert contents(grouped, offset)[:1] == contents(alone, offset)[:1]
    for timestamp in range(T0, producers.now + 2, 3):
        assert fetch_offset_by_timestamp(grouped, timestamp) == fetch_offset_by_timestamp(alone, timestamp)


@pytest.mark.parametrize("seed", sized.seeds(6))
def test_the_window_changes_nothing_whatever_happens_between_appends(tmp_path, seed):
    producers, random = Producers(seed), Random(seed)
    logs = closed, kept = [Harness(tmp_path / name, CONFIGS[0]).open() for name in ("closed", "kept")]
    events = [
        lambda log, drawn: log.update_config(CONFIGS[drawn % len(CONFIGS)]),
        lambda log, drawn: log.update_config(LogConfig(index_interval_bytes=drawn % 3)),
        lambda log, drawn: cut_tail(log, max(0, log.log_end_offset - drawn % 5)),
        lambda log, drawn: log.leader_epoch_cache.truncate_from_end(0),
        lambda log, drawn: log.roll(),
    ]
    for turn in range(300):
        if random.random() < 0.1:
            event, drawn = random.choice(events), random.randrange(1000)
            for log in logs:
                event(log, drawn)
        data, epoch = producers.batch(), turn // 100
        closed.active_segment.window = CLOSED
        first, second = (outcome_of(partial(append_as_leader, log, data, epoch)) for log in logs)
        assert first == second
        assert kept.leader_epoch_cache.entries == closed.leader_epoch_cache.entries
    assert stored(kept) == stored(closed)


def test_a_hundred_producers_share_one_write(tmp_path, writes):
    log = Harness(tmp_path, LogConfig()).open()

    def group(sequence):
        return [
            bytes(batch(b"v", producer_id=producer, producer_epoch=0, base_sequence=sequence))
            for producer in range(100)
        ]

    append_run(log, group(0), 0)
    writes.clear()
    second = group(1)
    run = append_run(log, second, 0)
    assert (run.size, run.special_results) == (100 * len(second[0]), {})
    assert writes == [100 * len(second[0])]
    assert [run.offsets[sender] for sender in range(100)] == list(range(100, 200))


@pytest.mark.parametrize("seed", range(8))
def test_markers_share_a_write_up_to_an_abort_and_leave_what_they_leave_one_by_one(tmp_path, seed, writes):
    random = Random(seed)
    logs = alone, grouped = [Harness(tmp_path / name, CONFIGS[0]).open() for name in ("alone", "grouped")]
    ended = [(producer, random.choice([COMMIT, COMMIT, ABORT])) for producer in random.sample(range(12), 9)]
    markers = [bytes(build_end_txn_marker(producer, 0, EndTxnMarker(how, 0), T0)) for producer, how in ended]
    for log in logs:
        for producer in range(12):
            data = batch(b"v", producer_id=producer, producer_epoch=0, base_sequence=0, transactional=True)
            append_as_leader(log, data, 0, COORDINATOR)
    for marker in markers:
        append_as_leader(alone, marker, 0, COORDINATOR)
    writes.clear()
    append_run(grouped, markers, 0, COORDINATOR)
    assert len(writes) == 1 + sum(how is ABORT for _, how in ended[:-1])
    for log in logs:
        log.offsets.update_high_watermark(log.log_end_offset)
    assert stored(grouped) == stored(alone)
    assert grouped.active_segment.aborted_txns(0, 100) == alone.active_segment.aborted_txns(0, 100)
    first_open = min(set(range(12)) - {producer for producer, _ in ended})
    assert grouped.offsets.last_stable_offset_metadata == alone.local.offset_metadata(first_open)


@pytest.mark.parametrize("seed", range(4))
def test_a_transaction_that_continues_its_sequence_opens_as_after_all_checks(tmp_path, monkeypatch, seed):
    random, logs = Random(seed), [Harness(tmp_path / name, CONFIGS[0]).open() for name in ("checked", "quick")]
    real, opened = ProducerStateManager.opening_entry, []

    def only_of_the_second(producers, *arguments):
        opened.append(real(producers, *arguments) if producers is logs[1].producers else None)
        return opened[-1]

    monkeypatch.setattr(ProducerStateManager, "opening_entry", only_of_the_second)

    def draw(producer):
        entry = logs[0].producers.last_entry(producer)
        epoch = (0 if entry is None else entry.producer_epoch) + random.choice((0,) * 12 + (1, 1, -1))
        if random.random() < 0.4:
            marker = EndTxnMarker(random.choice((COMMIT, ABORT)), 0)
            return bytes(build_end_txn_marker(producer, max(0, epoch), marker, T0)), [None, None]
        sequence = max(0, (0 if entry is None else entry.last_sequence + 1) + random.choice((0,) * 8 + (1, -1)))
        asked = producer, max(0, sequence - (random.random() < 0.1)), epoch, random.random() < 0.3
        guards = [log.maybe_start_transaction_verification(*asked) for log in logs]
        data = batch(
            b"v", timestamp=T0, producer_id=producer, producer_epoch=epoch, base_sequence=sequence,
            transactional=random.random() < 0.95,
        )  # fmt: skip
        return bytes(data), guards if random.random() < 0.9 else [None, VerificationGuard(logs[1].producers)]

    for _ in range(150):
        drawn, found = [draw(producer) for producer in random.sample(range(5), 3)], []
        for number, log in enumerate(logs):
            outcomes = []
            for origin in (CLIENT, COORDINATOR):
                group = [each for each in drawn if RecordBatch(each[0]).is_control == (origin is COORDINATOR)]
                run = append_run(log, [data for data, _ in group], 0, origin, [guards[number] for _, guards in group])
                outcomes += outcomes_of(run, 0)
            encoded = [entry.encoded for entry in log.producers.entries()]
            found.append(
                (outcomes, encoded, log.producers.first_unstable_offset, list(log.producers._verifications or ()))
            )
            log.offsets.maybe_increment_high_watermark(log.local.end)
        assert found[0] == found[1]
    assert stored(logs[0]) == stored(logs[1])
    assert len(list(filter(None, opened))) > 10


def test_a_write_holds_a_bounded_number_of_batches(tmp_path, writes):
    log = Harness(tmp_path, LogConfig()).open()
    append(log, b"first")
    one = bytes(batch(b"v"))
    append_run(log, [one] * (MAX_BATCHES_PER_WRITE + 1), 0)
    assert writes[1:] == [MAX_BATCHES_PER_WRITE * len(one), len(one)]


def test_a_failed_write_fails_its_batches_and_changes_no_producer(tmp_path, monkeypatch):
    harness = Harness(tmp_path, LogConfig())
    log = harness.open()
    append(log, b"first", producer_id=7, producer_epoch=0, base_sequence=0)

    def full(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(file_records, "pwrite_fully", full)
    run = append_run(log, [batch(b"a"), batch(b"b", producer_id=7, producer_epoch=0, base_sequence=1)], 0)
    assert [type(run.special_results[sender]) for sender in run.batches] == [StorageError, StorageError]
    assert (log.log_end_offset, log.producers.last_entry(7).last_sequence, len(harness.failures)) == (1, 0, 1)


@pytest.mark.parametrize("step_ms", [0, 1])
def test_recovery_keeps_a_segment_with_more_batches_than_its_indexes_have_room_for(tmp_path, step_ms):
    """A follower has one index entry for each fetch. With rising timestamps the time index fills first."""
    harness = Harness(tmp_path, LogConfig(segment_index_bytes=200, index_interval_bytes=100))
    log = harness.open()
    fetched = [batch(bytes(100), timestamp=T0 + offset * step_ms) for offset in range(300)]
    for offset, each in enumerate(fetched):
        RecordBatch(each).assign(offset, 0)
    log.append_as_follower(b"".join(fetched))
    recovered = harness.open(clean=False)
    assert [offset for offset, _ in contents(recovered)] == list(range(300))
    assert contents(recovered, 299) == [(299, bytes(100))]
    assert fetch_offset_by_timestamp(recovered, T0 + 250 * step_ms).offset == 250 * step_ms
    assert append(recovered, b"next").first_offset == 300
    harness.stop(recovered)
    assert len(contents(harness.open())) == 301


def test_the_work_for_a_batch_does_not_grow_with_the_number_of_writes(tmp_path):
    hashed = []

    class Counted:
        def __hash__(self):
            hashed.append(self)
            return id(self)

    def lookups(count):
        hashed.clear()
        run = Run(CLIENT, lambda _: False)
        run.batches = {Counted(): checked(log, bytes(batch(b"v"))) for _ in range(count)}
        log.append_as_leader(run, run.batches, 0)
        return len(hashed)

    log = Harness(tmp_path, LogConfig(index_interval_bytes=0)).open()
    assert not log.config.is_served_together
    assert lookups(100) == 10 * lookups(10)


def test_a_log_takes_no_offset_beyond_64_bits(tmp_path):
    harness = Harness(tmp_path)
    harness.partition_dir.mkdir()
    (harness.partition_dir / f"{MAX_INT64 - 2:020}.log").touch()
    log = harness.open()
    run = append_run(log, [batch(b"a", b"b", b"c"), batch(b"a", b"b"), batch(b"c")], 0)
    assert {sender: str(error) for sender, error in run.special_results.items()} == dict.fromkeys(
        (0, 2), "no offset is left"
    )
    assert (contents(log), log.log_end_offset) == ([(MAX_INT64 - 2, b"a"), (MAX_INT64 - 1, b"b")], MAX_INT64)
