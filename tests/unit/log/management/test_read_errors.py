"""An unreadable page is damage of its range, whoever meets it. Only errors that spread fail the directory."""

import errno
import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.log.errors import CorruptRecordError
from odradek.log.files.read_errors import PAGE_BYTES, SPREAD_MS, SPREAD_PLACES
from odradek.log.partition.damage import damage_of
from odradek.log.records.append_types import AppendOrigin
from odradek.log.records.old_formats import iter_entries
from odradek.log.records.record import Record
from odradek.log.segments.split import copy_range
from tests.support.appends import append_as_leader
from tests.support.batches import build_batch
from tests.unit.log.cleaner.test_cleaner import _clean
from tests.unit.log.harness import TP
from tests.unit.log.management import test_scrub

BATCHES = 100


class Disk:
    """Linux returns the bytes before a bad page; other systems fail the whole read."""

    def __init__(self, monkeypatch, returns_prefix):
        self.pages = {}
        pread, read_bytes = os.pread, Path.read_bytes

        def read(fd, size, position):
            for page in sorted(self.pages.get(os.fstat(fd).st_ino, ())):
                if position < (page + 1) * PAGE_BYTES and page * PAGE_BYTES < position + size:
                    size = page * PAGE_BYTES - position
                    if size <= 0 or not returns_prefix:
                        raise OSError(errno.EIO, "Input/output error")
            return pread(fd, size, position)

        def read_whole(path):
            if path.stat().st_ino in self.pages:
                raise OSError(errno.EIO, "Input/output error")
            return read_bytes(path)

        monkeypatch.setattr(os, "pread", read)
        monkeypatch.setattr(Path, "read_bytes", read_whole)
        self._files = []  # open, so that no new file gets their inodes

    def spoil(self, path, *pages):
        self._files.append(os.open(path, os.O_RDONLY))
        self.pages[os.stat(path).st_ino] = pages

    def close(self):
        for fd in self._files:
            os.close(fd)


@pytest.fixture
def disk(request, monkeypatch):
    disk = Disk(monkeypatch, getattr(request, "param", True))
    yield disk
    disk.close()


@pytest.fixture
def broker(tmp_path, monkeypatch):
    """Segments of four pages. The values are zeros, as are the bytes that stand for an unreadable page."""
    monkeypatch.setattr(test_scrub, "CONFIG", replace(test_scrub.CONFIG, segment_bytes=4 * PAGE_BYTES))
    broker = test_scrub.Broker(tmp_path)
    write(broker, BATCHES)
    return broker


def write(broker, count, size=900):
    for _ in range(count):
        number = broker.log.log_end_offset
        batch = build_batch([Record(0, 1000 + number, b"%d" % number, bytes(size))])
        append_as_leader(broker.log, batch, number // 7, AppendOrigin.CLIENT)
    broker.log.offsets.update_high_watermark(broker.log.log_end_offset)
    broker.settle()


def offsets_on(segment, page):
    start, stop = page * PAGE_BYTES, (page + 1) * PAGE_BYTES
    return {
        each.offset for each in segment.records.walk() if each.position < stop and start < each.position + each.size
    }


def damaged(broker):
    assert broker.manager.offline_log_dirs == []
    return {offset for each in damage_of(broker.log) for offset in range(each.first_offset, each.last_offset + 1)}


def readable(broker):
    found = set()
    for offset in set(range(broker.log.log_end_offset)) - damaged(broker):
        data = broker.log.read(offset, 1 << 20, min_one_message=True).records.read()
        found |= {batch.base_offset for batch in iter_entries(data)}
    return found


def fetch(broker):
    broker.clock.advance(5000)
    for offset in [each for each in range(BATCHES) for _ in range(2)]:
        broker.clock.advance(300)
        try:
            broker.log.read(offset, 1 << 20).records.read()
        except CorruptRecordError:
            broker.settle()


def stop_and_start(broker):
    broker.manager.shutdown()
    broker.start()
    broker.scrub()


def kill_and_start(broker):
    """No recovery point has been stored, so every segment is recovered."""
    for log_dir in broker.manager._locked():
        log_dir.unlock()
    broker.start()
    broker.scrub()


@pytest.mark.parametrize("meet", [test_scrub.Broker.scrub, fetch, stop_and_start, kill_and_start])
@pytest.mark.parametrize(
    ("number", "page", "disk"), [(0, 0, True), (1, 1, False), (2, 3, True), (-1, 0, False)], indirect=["disk"]
)
def test_a_bad_page_costs_its_batches_until_it_can_be_read_again(broker, disk, meet, number, page):
    write(broker, 8)
    broker.log.leader_epoch_cache.flush()
    segment, end, epochs = broker.log.segments[number], broker.log.log_end_offset, broker.log.leader_epoch_cache.entries
    expected = offsets_on(segment, page)
    disk.spoil(segment.path, page)
    meet(broker)
    assert damaged(broker) == expected
    assert readable(broker) == set(range(end)) - expected
    assert broker.log.leader_epoch_cache.entries == epochs
    disk.pages.clear()
    stop_and_start(broker)
    assert readable(broker) == set(range(end))


@pytest.mark.parametrize("pages", [[0], [1]])
def test_a_flushed_end_is_not_cut(broker, disk, pages):
    write(broker, 2)
    path, end = broker.log.active_segment.path, broker.log.log_end_offset
    broker.manager.shutdown()
    disk.spoil(path, *pages, 1)
    broker.start()
    assert end - 1 in damaged(broker)
    disk.pages.clear()
    broker.scrub()
    assert readable(broker) == set(range(end))


def test_a_page_inside_a_value_of_zeros_is_found(broker, disk):
    write(broker, 1, size=3 * PAGE_BYTES + 2000)
    disk.spoil(broker.log.active_segment.path, 1)
    broker.scrub()
    assert damaged(broker) == {BATCHES}


def test_the_cleaner_stops_at_a_bad_page(broker, disk):
    disk.spoil(broker.log.segments[1].path, 1)
    with pytest.raises(CorruptRecordError, match="the disk cannot read"):
        _clean(broker.log, broker)


@pytest.mark.parametrize("suffix", [".index", ".timeindex", ".txnindex", ".seal.deleted", ".snapshot"])
@pytest.mark.parametrize("meet", [test_scrub.Broker.scrub, stop_and_start, kill_and_start])
def test_a_file_that_is_derived_from_records_costs_none(tmp_path, disk, suffix, meet):
    broker = test_scrub.Broker(tmp_path)
    broker.write(12)
    expected = broker.consume()
    paths = sorted(path for path in Path(broker.log.directory).glob(f"*{suffix}") if path.stat().st_size)
    disk.spoil(paths[0] if paths else Path(broker.log.segments[0].offset_index.path), 0)
    meet(broker)
    assert (damaged(broker), broker.consume()) == (set(), expected)


@pytest.mark.parametrize(("pause_ms", "fails"), [(0, True), (SPREAD_MS // (SPREAD_PLACES - 2), False)])
def test_only_errors_that_keep_spreading_fail_the_directory(broker, disk, pause_ms, fails):
    write(broker, BATCHES)
    for segment in broker.log.segments[:SPREAD_PLACES]:
        assert broker.manager.offline_log_dirs == []
        disk.spoil(segment.path, 1)
        broker.clock.advance(pause_ms)
        broker.scrub()
    assert bool(broker.manager.offline_log_dirs) == fails
    if not fails:  # a start finds them all at once, but none is new
        stop_and_start(broker)
        assert (len(damage_of(broker.log)), broker.manager.offline_log_dirs) == (SPREAD_PLACES, [])


def run_pass(broker):
    broker.scrubber.set_rate(1 << 40)
    broker.clock.advance(86_400_000)
    while not broker.scrubber.step():
        broker.clock.advance(1)


def test_the_scrub_needs_no_rwf_nowait(broker, disk, monkeypatch):
    monkeypatch.delattr(os, "RWF_NOWAIT", raising=False)
    expected = offsets_on(broker.log.segments[1], 1)
    disk.spoil(broker.log.segments[1].path, 1)
    broker.scrub()
    assert damaged(broker) == expected


def test_a_pass_with_a_failed_check_does_not_count(broker, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("odradek.log.management.scrubber.read_sparing_cache", lambda *_: 1 // 0)
        run_pass(broker)
    scrubber = broker.scrubber
    assert [each[:2] for each in scrubber.unchecked()] == [(TP, each.base_offset) for each in broker.log.segments]
    assert (scrubber.has_completed, scrubber.age_ms >= 86_400_000) == (False, True)
    run_pass(broker)
    assert (scrubber.unchecked(), scrubber.has_completed, scrubber.age_ms < 1000) == ([], True, True)
    stop_and_start(broker)
    assert broker.scrubber.has_completed


def test_a_copy_keeps_the_readable_pages_after_many_unreadable_ones(tmp_path, monkeypatch):
    def read(fd, size, position):
        if position < 20 * PAGE_BYTES:
            raise OSError(errno.EIO, "Input/output error")
        return b"x" * size

    monkeypatch.setattr(os, "pread", read)
    copy_range(SimpleNamespace(open=lambda: SimpleNamespace(fd=-1)), 0, 30 * PAGE_BYTES, str(tmp_path / "copy"))
    assert (tmp_path / "copy").read_bytes() == bytes(20 * PAGE_BYTES) + b"x" * 10 * PAGE_BYTES
