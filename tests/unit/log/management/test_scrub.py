"""Whatever happens to a file, a reader gets the right records or an error, and the damage is named exactly."""

import os
import random
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from odradek.log.errors import CorruptRecordError, StorageError
from odradek.log.management.manager import LogManager
from odradek.log.management.scrubber import read_sparing_cache
from odradek.log.management.settings import LogManagerSettings
from odradek.log.partition.damage import damage_of
from odradek.log.partition.local.fetch_data import FetchIsolation
from odradek.log.partition.offset_lookup import fetch_offset_by_timestamp
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import ControlType, EndTxnMarker, Record, build_end_txn_marker, iter_records
from odradek.log.records.visibility import is_hidden
from odradek.log.tools.verify import Severity, Verifier
from odradek.platform.chance import SeededChance
from odradek.platform.page_cache import is_cached
from odradek.timer.clock import ManualClock
from odradek.timer.scheduler import ManualScheduler
from tests import sized
from tests.support.appends import append_as_leader
from tests.support.batches import build_batch
from tests.support.platforms import linux_only
from tests.support.spoiling import evict
from tests.unit.log.cleaner.test_cleaner import COMPACT, _clean
from tests.unit.log.harness import TP

CONFIG = replace(COMPACT, segment_bytes=700)


class Broker:
    """A log manager whose background work is done by `settle`."""

    def __init__(self, directory):
        self.directory, self.clock = directory, ManualClock()
        self.start()

    def start(self):
        self.scheduler = ManualScheduler(self.clock)
        self.manager = LogManager(
            [str(self.directory)], default_config=CONFIG, topic_configs=lambda _: {}, broker_id=0, cluster_id="c",
            clock=self.clock, scheduler=self.scheduler, chance=SeededChance(1),
            settings=LogManagerSettings(cleaner_enabled=False),
        )  # fmt: skip
        self.manager.startup()
        self.scrubber = self.manager.scrubber
        self.scrubber.resume()
        self.log = self.manager.get_or_create_log(TP, is_new=True)
        if self.log.topic_id is None:
            self.log.metadata_file.assign(b"t" * 16)
        self.log.offsets.update_high_watermark(self.log.log_end_offset)

    def settle(self):
        self.scheduler.tick()
        while self.scrubber.pending:
            self.clock.advance(int(self.scrubber.step() or 0) + 1)

    def scrub(self):
        self.scrubber.request([TP])
        self.settle()

    def write(self, rounds, first=0):
        """Two producers whose transactions overlap and span segments, in rising leader epochs."""
        log, chance = self.log, random.Random(first)
        log.producers.config.transaction_verification_enable = False
        for number in range(first, first + rounds):
            for producer in (1, 2, -1):
                fields = {"producer_id": producer, "producer_epoch": 0, "base_sequence": 2 * number}
                records = [Record(i, 1000 + number, b"%d" % chance.randrange(40), b"%d" % number) for i in range(2)]
                batch = build_batch(records, **fields, transactional=True) if producer > 0 else build_batch(records)
                append_as_leader(log, batch, number // 4, AppendOrigin.CLIENT)
            for producer in (1, 2):
                if chance.random() < 0.6 or number == first + rounds - 1:
                    marker = EndTxnMarker(chance.choice([ControlType.ABORT, ControlType.COMMIT]), 0)
                    batch = build_end_txn_marker(producer, 0, marker, 1000)
                    append_as_leader(log, batch, number // 4, AppendOrigin.COORDINATOR)
        log.offsets.update_high_watermark(log.log_end_offset)
        self.settle()

    def consume(self):
        """As a `read_committed` consumer that retries, and then steps over what the broker names as damaged."""
        log, offset, failures, found, passed = self.log, 0, 0, {}, set()
        self.clock.advance(5000)
        while offset < log.last_stable_offset:
            try:
                info = log.read(offset, 300, FetchIsolation.TXN_COMMITTED, min_one_message=True)
                batches = list(iter_entries(info.records.read()))
                for batch in batches:
                    batch.ensure_valid()
            except (CorruptRecordError, StorageError):
                failures += 1
                assert failures < 8, f"stuck at {offset}: {log.losses.damage}"
                self.clock.advance(500)
                self.settle()
                for each in damage_of(log):
                    if offset <= each.last_offset and (
                        offset >= each.first_offset or 0 <= each.undecided_from <= offset
                    ):
                        passed.update(range(offset, each.last_offset + 1))
                        offset, failures = each.last_offset + 1, 0
                continue
            assert batches, offset
            waiting, aborting = sorted((t.first_offset, t.producer_id) for t in info.aborted_transactions), set()
            for b in batches:
                if not is_hidden(waiting, aborting, b.last_offset, b.producer_id, b.is_control, b.is_transactional):
                    found |= {r.offset: (r.key, r.value) for r in iter_records(b) if r.offset >= offset}
            offset, failures = batches[-1].last_offset + 1, 0
        return found, passed


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    """A log whose first half is compacted, its files before that, its records and those that compaction removed."""
    root = tmp_path_factory.mktemp("stopped")
    broker = Broker(root / "data")
    broker.write(7)
    shutil.copytree(broker.log.directory, root / "older")
    superseded, _ = broker.consume()
    _clean(broker.log, broker)
    broker.write(8, first=7)
    broker.scrub()
    records, _ = broker.consume()
    broker.manager.shutdown()
    assert errors(root / "data") == []
    return root, records, superseded.items() - records.items()


def errors(directory):
    return [each for each in Verifier().verify(directory) if each.severity is Severity.ERROR]


def harm(root, directory, chance):
    """One change of one file. Returns its path."""
    files = sorted(path for path in directory.rglob("*") if path.is_file() and path.stat().st_size)
    kinds = sorted({path.suffix for path in files} - {".properties", ".deleted"})
    kind = chance.choice([*kinds, ".log", ".log", ".log"])
    path = chance.choice([path for path in files if path.suffix == kind and "log-start" not in path.name])
    data, how = (
        bytearray(path.read_bytes()),
        chance.choice(["flip", "flip", "header", "zero", "cut", "delete", "older"]),
    )
    at = chance.randrange(len(data.rstrip(b"\0")) or 1)
    if how == "header" and kind == ".log":
        at = chance.choice([batch.position for batch in iter_entries(bytes(data))]) + chance.randrange(17)
    older = root / "older" / path.name
    if how == "delete":
        path.unlink()
    elif how == "older" and older.exists():
        path.write_bytes(older.read_bytes())
    elif how == "cut":
        os.truncate(path, at)
    else:
        size = min(chance.choice([4, 40, 400]), len(data) - at)
        data[at : at + (size if how == "zero" else 1)] = bytes(size) if how == "zero" else [data[at] ^ 1 << at % 8]
        path.write_bytes(data)
    return path


@pytest.mark.parametrize("seed", sized.seeds(int(os.environ.get("ODRADEK_DAMAGE_SEEDS", "40"))))
def test_a_reader_gets_the_right_records_or_named_damage(stopped, tmp_path, seed, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda fd: None)
    root, records, superseded = stopped
    directory, chance, is_running = shutil.copytree(root / "data", tmp_path / "data"), random.Random(seed), seed % 2
    broker = Broker(directory) if is_running else None
    path = harm(root, directory, chance)
    is_last = path == max((directory / "topic-0").glob("*.log")) or path.name > max(root.glob("data/*/*.log")).stem
    reported = errors(directory)
    broker = broker or Broker(directory)
    # The end of the log, which a leader's epochs give back.
    if broker.log.losses.is_shortened and path.suffix == ".log":
        assert is_last
        records = {offset: each for offset, each in records.items() if offset < broker.log.last_stable_offset}
    if path.suffix == ".log" and path.stem < f"{broker.log.segments[-1].base_offset:020d}" and seed % 4 < 2:
        broker.scrub()

    for _ in range(2):
        found, passed = broker.consume()
        if path.suffix == ".log":  # a segment from before its compaction has records that were right then
            found = dict(found.items() - superseded)
        assert found == {offset: each for offset, each in records.items() if offset not in passed}, path
        assert path.suffix == ".log" or not passed, path
        broker.scrub()
        assert broker.manager.offline_log_dirs == []
        damage = damage_of(broker.log)
        assert not damage or is_last or any(each.path == str(path) for each in reported), (damage, reported)
        broker.manager.shutdown()
        broker.start()
        assert [each[:3] for each in damage_of(broker.log)] == [each[:3] for each in damage]
    broker.scrub()
    broker.manager.shutdown()
    assert path.suffix == ".log" or errors(directory) == [], path


@pytest.mark.parametrize("number", [0, 2])
@pytest.mark.parametrize("pattern", ["*.log", "*"])
def test_a_lost_segment_is_found_at_the_start_and_by_verify(stopped, tmp_path, number, pattern):
    directory = shutil.copytree(stopped[0] / "data", tmp_path / "data")
    lost, following = (int(path.stem) for path in sorted(directory.glob("*/*.log"))[number : number + 2])
    for path in directory.glob(f"*/{lost:020d}{pattern}"):
        path.unlink()
    (finding,) = errors(directory)
    assert f"offsets {lost} to {following - 1} are" in finding.message
    log = Broker(directory).log
    if (number, pattern) == (0, "*"):  # only the other replicas can tell that it was there
        assert (log.recorded_start, log.log_start_offset) == (0, following)
    else:
        assert [each[:3] for each in damage_of(log)] == [(lost, lost, following - 1)]


def test_a_pass_keeps_its_rate_and_resumes_after_a_restart(tmp_path, monkeypatch):
    broker = Broker(tmp_path)
    broker.write(12)
    bases, checked = [each.base_offset for each in broker.log.segments], []
    monkeypatch.setattr(
        "odradek.log.management.scrubber.read_sparing_cache",
        lambda fd, size, at: checked.append(os.fstat(fd).st_ino) or os.pread(fd, size, at),
    )
    inodes = [os.stat(each.path).st_ino for each in broker.log.segments]

    def run(until):
        broker.scrubber.set_rate(100_000)
        began = broker.clock.monotonic_ms()
        while not until():
            broker.clock.advance(int(broker.scrubber.step()) + 1)
        return broker.clock.monotonic_ms() - began

    assert run(lambda: len(checked) == 3) > 2000
    broker.manager.shutdown()
    broker.start()
    assert broker.scrubber.age_ms > 2000
    run(lambda: broker.scrubber.age_ms < 5)
    assert (checked, len(bases) > 4) == (inodes, True)
    assert broker.scrubber.step() > 29_000


def test_the_seals_of_another_history_are_gone_after_cuts(tmp_path):
    broker = Broker(tmp_path)
    broker.write(12)
    broker.manager.truncate_to({TP: broker.log.segments[1].base_offset + 2})
    for _ in range(30):
        append_as_leader(broker.log, build_batch([Record(0, 5, b"k", b"other")]), 9, AppendOrigin.CLIENT)
    broker.start()  # as after a kill
    broker.scrub()
    assert broker.log.losses.damage == ()
    assert len(broker.log.segments) > 3


@linux_only("posix_fadvise")
def test_the_scrub_leaves_the_page_cache_as_it_was(tmp_path):
    path = Path(tmp_path / "file")
    path.write_bytes(data := os.urandom(1 << 20))
    with path.open("rb") as file:
        fd = file.fileno()
        os.fsync(fd)
        assert read_sparing_cache(fd, 1 << 19, 0) == data[: 1 << 19]
        assert is_cached(fd, 1 << 18, 1)
        evict(path)
        assert read_sparing_cache(fd, 1 << 19, 0) == data[: 1 << 19]
        assert not is_cached(fd, 1 << 18, 1)


def test_recorded_damage_outlasts_the_seal_that_showed_it(tmp_path):
    broker = Broker(tmp_path)
    broker.write(5)
    path = Path(broker.log.segments[0].path)
    os.truncate(path, next(iter_entries(path.read_bytes())).size_in_bytes)
    broker.scrub()
    (found,) = damage_of(broker.log)
    broker.manager.shutdown()
    path.with_suffix(".seal.deleted").unlink()
    broker.start()
    broker.scrub()
    assert [each[:3] for each in damage_of(broker.log)] == [found[:3]]
    broker.manager.shutdown()


@pytest.mark.parametrize("suffix", [".log", ".index", ".timeindex"])
@pytest.mark.parametrize("is_active", [False, True])
def test_a_lost_file_of_an_empty_segment_is_created_again(tmp_path, is_active, suffix):
    broker = Broker(tmp_path)
    broker.write(2)
    log, (records, _) = broker.log, broker.consume()
    empty = log.roll()
    if not is_active:  # as compaction leaves it
        append_as_leader(log, build_batch([Record(0, 1000, b"key", b"superseded")]), 0, AppendOrigin.CLIENT)
        log.roll()
        empty.truncate_to(0)
        empty.become_inactive()
        broker.write(1, first=2)
    broker.settle()
    empty.close_handles()
    path = Path(empty.path).with_suffix(suffix)
    path.unlink()
    log.env.on_suspicion(TP, empty.base_offset)
    broker.settle()
    assert path.exists()
    broker.write(3, first=2 if is_active else 3)
    found, passed = broker.consume()
    assert (found.items() > records.items(), passed, log.losses.damage) == (True, set(), ())
    broker.manager.shutdown()
    assert errors(tmp_path) == []


@pytest.mark.parametrize(
    ("bit", "lost"), [(4, ""), (32, ""), (32, "recovery-point-offset-checkpoint"), (32, ".*_cleanshutdown")]
)
def test_a_raised_offset_of_the_active_segments_only_batch_is_not_believed(tmp_path, bit, lost):
    broker = Broker(tmp_path)
    broker.write(2)
    records, segment = broker.consume(), broker.log.roll()
    append_as_leader(broker.log, build_batch([Record(0, 2000, b"key", b"value")]), 0, AppendOrigin.CLIENT)
    broker.settle()
    broker.manager.shutdown()
    path = Path(segment.path)
    damaged = (segment.base_offset + (1 << bit)).to_bytes(8) + path.read_bytes()[8:]
    path.write_bytes(damaged)
    for each in tmp_path.glob(lost) if lost else ():
        each.unlink()
    broker.start()
    if "recovery-point" not in lost:  # it is known to be flushed
        assert (broker.log.log_end_offset, path.read_bytes()) == (segment.base_offset + 1, damaged)
        assert [each[1:3] for each in broker.log.losses.damage] == [(segment.base_offset, segment.base_offset)]
        return
    assert (broker.log.log_end_offset, broker.consume()) == (segment.base_offset, records)
    assert [each.read_bytes() for each in path.parent.glob("*.salvaged")] == [damaged]


@pytest.mark.parametrize("kept", [0, 1])
@pytest.mark.parametrize("is_active", [False, True])
@pytest.mark.parametrize("name", ["offset_index", "time_index"])
def test_an_index_that_loses_whole_entries_under_an_open_log_is_usable_again(tmp_path, name, is_active, kept):
    broker = Broker(tmp_path)
    broker.write(8)
    while not getattr(broker.log.active_segment, name).entries:
        append_as_leader(broker.log, build_batch([Record(0, 2000, b"key", b"value")]), 9, AppendOrigin.CLIENT)
    broker.log.offsets.update_high_watermark(broker.log.log_end_offset)
    records = broker.consume()
    segment = broker.log.active_segment if is_active else broker.log.segments[1]
    index = getattr(segment, name)
    os.truncate(index.path, kept * index.ENTRY_SIZE)
    broker.scrub()
    assert broker.consume() == records
    assert fetch_offset_by_timestamp(broker.log, 1005).timestamp == 1005
    assert getattr(segment, name).lookup(2**40) == getattr(segment, name).last_entry()


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize("number", [1, 2, 3])
def test_a_segment_that_is_lost_with_all_its_files_reveals_no_aborted_record(tmp_path, number, is_running):
    broker = Broker(tmp_path)
    broker.write(12)
    records, _ = broker.consume()
    lost = broker.log.segments[number]
    (lost.close_handles if is_running else broker.manager.shutdown)()
    for path in tmp_path.glob(f"*/{lost.base_offset:020d}.*"):
        path.unlink()
    if not is_running:
        broker.start()
    for _ in range(3):
        broker.scrub()
        found, passed = broker.consume()
        assert found == {offset: each for offset, each in records.items() if offset not in passed}
    broker.manager.shutdown()


@pytest.mark.parametrize("rolls", [False, True])
def test_recovered_segments_are_sealed_when_they_are_flushed(tmp_path, rolls):
    broker = Broker(tmp_path)
    broker.write(12)
    broker.start()  # as after a kill
    closed = [Path(each.path) for each in broker.log.segments[:-1]]
    assert not any(path.with_suffix(".seal.deleted").exists() for path in closed)
    if rolls:
        broker.write(3, first=12)
    broker.manager.shutdown()
    os.truncate(closed[1], next(iter_entries(closed[1].read_bytes())).size_in_bytes)
    broker.start()
    assert [each.segment for each in damage_of(broker.log)] == [int(closed[1].stem)]
    broker.manager.shutdown()
