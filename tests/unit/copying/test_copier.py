"""The copier between a source and a target in memory."""

import contextlib
import random

import pytest

from odradek.copying.copier.rewriting import committed
from odradek.copying.copier.rounds import Copier
from odradek.log.errors import CorruptRecordError
from odradek.log.records.old_formats import iter_entries
from odradek.log.topic_partition import TopicPartition
from odradek.timer.clock import ManualClock, SystemClock
from tests import sized
from tests.support.copy_models import Killed, ModelLog, ModelSource, ModelTarget

FIRST = TopicPartition("a", 0)


def run(source, target, *, closing=False, **options):
    copier = Copier(source, target, ManualClock(), source.topics, **options)
    copier.catch_up(closing)
    return copier


def log_of(*counts, start=0, **options):
    log = ModelLog(start)
    for count in counts:
        log.append(count, **options)
    return log


def assert_equal(source, target, *names):
    for name in names or source.topics:
        for number, log in enumerate(source.topics[name]):
            copy = target.copies[TopicPartition(name, number)]
            assert (copy.start, copy.end, copy.records) == (log.start, log.end, log.records)


def test_newer_records_that_another_copier_brings_meanwhile_are_no_truncation():
    source, target = ModelSource(a=[log := log_of(3)]), ModelTarget()

    def overtake():
        target.step = lambda: None
        log.append(2)
        run(source, target)

    target.step = overtake
    assert run(source, target).failures == {}
    assert_equal(source, target)


@pytest.mark.parametrize("seed", sized.seeds(200))
def test_a_copier_that_is_killed_at_any_step_goes_on(seed):
    chance = random.Random(seed)
    logs = [ModelLog(chance.choice([0, 7, 5_000_000_000])) for _ in range(3)]
    source, target = ModelSource(a=logs[:2], b=logs[2:]), ModelTarget()

    def step():
        if chance.random() < 0.1:
            raise Killed

    source.step = target.step = step
    for _ in range(12):
        for _ in range(6):
            chance.choice(logs).grow(chance)
        for log, copy in zip(logs, target.copies.values(), strict=False):
            log.start = max(log.start, copy.end - chance.randrange(20))
        with contextlib.suppress(Killed):
            copier = run(source, target, closing=chance.random() < 0.3)
            chance.choice(logs).grow(chance)
            copier.catch_up()
            assert (copier.failures, copier.lag()) == ({}, 0)
    source.step = target.step = lambda: None
    assert not run(source, target, closing=True).failures
    assert_equal(source, target)


def test_a_start_within_a_batch_leaves_out_the_deleted_records():
    source, target = ModelSource(a=[log := log_of(5, 2, codec=4)]), ModelTarget()
    log.start = 3
    run(source, target)
    log.append()
    assert not run(source, target).failures
    assert_equal(source, target)
    assert [each.base_offset for each in target.copies[FIRST].batches] == [3, 5, 7]


def test_batches_are_not_expanded():
    log = log_of(50, codec=1, producer_id=4, producer_epoch=0, base_sequence=0)
    found, epoch = committed(FIRST, *log.fetch(0, 9), range(50))
    assert (found.data[61:], epoch) == (log.batches[0][61:], 3)


@pytest.mark.parametrize("position", [7, -1], ids=["base offset", "record"])
def test_damage_gets_no_new_checksum(position):
    log = log_of(3, 3)
    damaged = bytearray(log.batches[1])
    damaged[position] ^= 1
    with pytest.raises(CorruptRecordError):
        committed(FIRST, log.batches[0] + damaged, [], range(6))


@pytest.mark.parametrize("seed", sized.seeds(100))
def test_a_read_of_many_batches_equals_reads_of_single_ones(seed):
    """Transactions overlap, and other producers write within them."""
    chance, log, began = random.Random(seed), ModelLog(), {}
    for _ in range(60):
        producer = chance.randrange(5)
        if producer > 2:
            log.grow(chance) if chance.random() < 0.2 else log.append(chance.randint(1, 3))
        elif producer in began and chance.random() < 0.3:
            commits = chance.random() < 0.6
            log.aborted += [] if commits else [(began[producer], producer + 100, log.end)]
            del began[producer]
            log.mark(producer + 100, commits)
        else:
            began.setdefault(producer, log.end)
            log.append(2, producer_id=producer + 100, producer_epoch=0, base_sequence=0, transactional=True)
    stop = chance.choice([next(iter_entries(each)).last_offset + 1 for each in log.batches[20:]])
    singles, position = [], 0
    while position < stop:
        singles.append(committed(FIRST, *log.fetch(position, 1), range(position, stop))[0])
        position = singles[-1].position
    records, aborted = log.fetch(0, 999)
    found, _ = committed(FIRST, records + log.batches[0][:-1], aborted, range(stop))
    kept = [each for each in singles if each.last]
    assert [each.view for each in iter_entries(found.data) if each.record_count] == [each.data for each in kept]
    assert (found.position, found.last) == (stop, kept[-1].last)
    assert found.is_cleaned == any(each.is_cleaned for each in singles)


def test_markers_wait_for_the_next_records_or_the_closing():
    source, target = ModelSource(a=[log := ModelLog()]), ModelTarget()
    log.transact(2, commits=True)
    copier = run(source, target)
    log.transact(2, commits=False)
    copier.catch_up()
    assert (copier.ends, copier.lag()) == ({FIRST: 2}, 0)
    copier.catch_up(closing=True)
    assert [(each.base_offset, each.record_count) for each in target.copies[FIRST].batches] == [(0, 2), (2, 0)]
    assert copier.ends == {FIRST: 6}


@pytest.mark.parametrize("keeps_earlier_copies", [False, True])
def test_a_copy_that_retention_has_overtaken_goes_on_with_a_warning(keeps_earlier_copies):
    source, target, warnings = ModelSource(a=[log := log_of(3, 3)]), ModelTarget(), []
    target.keeps_earlier_copies = keeps_earlier_copies
    run(source, target)
    log.append(4)
    log.start = 8
    assert not run(source, target, warn=warnings.append).failures
    assert "a-0 lost the offsets 6 to 7 at the source" in warnings[0]
    assert_equal(source, target)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (
            lambda logs: logs.__setitem__(0, log_of(3)),
            "a-0 was truncated at the source: it ends at 3, and the copy at 6",
        ),
        (lambda logs: logs.__setitem__(0, log_of(3, 3, 3, label="w")), "a-0 has other records at offset 3"),
    ],
)
@pytest.mark.parametrize("keeps_earlier_copies", [False, True])
def test_a_source_that_does_not_continue_the_copy(change, reason, keeps_earlier_copies):
    source, target, warnings = ModelSource(a=[log_of(3, 3)], b=[log_of(1)]), ModelTarget(), []
    target.keeps_earlier_copies = keeps_earlier_copies
    run(source, target)
    before = target.copies[FIRST].records
    change(source.topics["a"])
    source.topics["b"][0].append()
    failures = run(source, target, warn=warnings.append).failures
    if keeps_earlier_copies:
        assert not failures
        assert reason in warnings[0]
        assert_equal(source, target)
    else:
        assert list(failures) == ["a"]
        assert reason in failures["a"]
        assert target.copies[FIRST].records == before
        assert_equal(source, target, "b")


def test_a_recreated_topic_fails_and_new_partitions_are_copied():
    source, target = ModelSource(a=[log_of(1)], b=[log_of(1)]), ModelTarget()
    copier = run(source, target)
    source.ids["a"] = b"j" * 16
    source.topics["b"].append(log_of(2))
    copier.catch_up()
    assert copier.failures == {"a": "it was deleted and created again at the source"}
    assert_equal(source, target, "b")


def test_retention_may_move_the_start_of_a_partition_that_is_not_begun():
    source, target = ModelSource(a=[log := log_of(2, 2)]), ModelTarget()
    source.step = lambda: setattr(log, "start", 2)
    assert not run(source, target).failures
    assert_equal(source, target)


@pytest.mark.parametrize(
    ("tombstone_ms", "is_cleaned", "is_afresh"), [(1, True, True), (1, False, False), (2**62, True, False)]
)
def test_a_tombstone_that_may_have_been_cleaned(tombstone_ms, is_cleaned, is_afresh):
    logs = [log_of(2) for _ in range(9)]
    source, target = ModelSource(a=logs), ModelTarget()
    source.tombstone_ms = tombstone_ms
    run(source, target)
    for log in logs:
        log.end += is_cleaned
        log.append()
    assert not run(source, target).failures
    assert target.discarded == ["a"] * is_afresh
    assert_equal(source, target)


@pytest.mark.parametrize(("round_ms", "is_afresh"), [(999, False), (1_000, True)])
def test_a_tombstone_may_be_cleaned_between_two_rounds(round_ms, is_afresh):
    log, clock = log_of(2), ManualClock()
    source, target = ModelSource(a=[log]), ModelTarget()
    source.tombstone_ms = 1_000
    copier = Copier(source, target, clock, ["a"])
    for pause_ms in (600, 600, round_ms):
        copier.catch_up()
        clock.advance(pause_ms)
        log.end += 1
        log.append()
    copier.catch_up()
    assert target.discarded == ["a"] * is_afresh
    assert_equal(source, target)


def test_progress_and_the_throttle():
    class Stopwatch(SystemClock):
        waited_ms = 0

        def monotonic_ms(self):
            return self.waited_ms

        def wait(self, condition, timeout_ms):
            self.waited_ms += timeout_ms

    source, target, clock, seen = ModelSource(a=[log_of(*[10] * 9)]), ModelTarget(), Stopwatch(), []
    Copier(source, target, clock, ["a"], bytes_per_second=100, on_progress=seen.append).catch_up()
    size = sum(each.size_in_bytes for each in iter_entries(b"".join(source.topics["a"][0].batches)))
    assert [each.lag for each in seen] == [60, 30, 0]
    assert seen[-1] == (size, 90, 0)
    assert clock.waited_ms == pytest.approx(size * 10)
