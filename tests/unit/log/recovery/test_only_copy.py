"""Startup must not hide or destroy the only copy of records."""

from __future__ import annotations

import errno
import os
import shutil
from pathlib import Path

import pytest

from odradek.log.errors import LogError
from odradek.log.recovery.strays import Assignment
from tests.unit.log.harness import append, contents
from tests.unit.log.management.manager_harness import A0, Broker

RECORDS = [(offset, b"value") for offset in range(40)]
STRAY = f"a-0.{'0' * 32}-stray"


def write(log_dir: Path, count: int = len(RECORDS), epoch: int = 0) -> Path:
    manager = Broker(log_dir).start()
    log = manager.get_or_create_log(A0, topic_id=b"i" * 16)
    for _ in range(count):
        append(log, b"value", epoch=epoch)
    manager.shutdown()
    return log_dir / "a-0"


def tree(root: Path) -> dict[Path, bytes | None]:
    return {path.relative_to(root): path.read_bytes() if path.is_file() else None for path in root.rglob("*")}


def served(*log_dirs: Path, replicas: int = 1) -> list:
    broker = Broker(*log_dirs)
    broker.manager.startup(lambda tp, topic_id: Assignment(tp, replicas))
    broker.tick(120_000)
    found = [record for log in broker.manager.all_logs() for record in contents(log)]
    broker.manager.shutdown()
    return found


@pytest.mark.parametrize(
    ("log_dirs", "link", "target", "message"),
    [
        ("data,link", "link", "data", "same directory"),
        ("other/new/x,link/new/x", "link", "other", "same directory"),
        ("new,link", "link", "new", "same directory"),
        ("link/disk-1,data", "link", "data", "is inside"),
        ("new,link/disk-1", "link", "new", "is inside"),
        ("data,link", "link", "data/a-0", "is inside"),
        ("data,other", "data/disk-1", "other", "same directory"),
        ("data,other", "other/a-0", "data/a-0", "same directory"),
        ("data", "data/a-1", "data/a-0", "same directory"),
        ("data", "data/a-0.1-delete", "data/a-0", "same directory"),
        ("data,other", "other/a-0.1-future", "data/a-0", "same directory"),
        ("data", "data/a-1", "unmounted/a-1", "does not exist"),
    ],
)
def test_overlapping_directories_are_refused_untouched(tmp_path, log_dirs, link, target, message):
    write(tmp_path / "data")
    (tmp_path / "other").mkdir()
    (tmp_path / link).symlink_to(tmp_path / target)
    before = tree(tmp_path)
    with pytest.raises(LogError, match=message):
        Broker(*(tmp_path / name for name in log_dirs.split(","))).start()
    assert tree(tmp_path) == before


def test_links_to_distinct_directories_work(tmp_path):
    partition = write(tmp_path / "data")
    partition.symlink_to(partition.rename(tmp_path / "elsewhere"))
    (tmp_path / "link").symlink_to("data")
    assert served(tmp_path / "link", tmp_path / "data2") == RECORDS


def test_an_alias_that_inodes_do_not_reveal_hides_nothing(tmp_path, monkeypatch):
    write(tmp_path / "data")
    (tmp_path / "link").symlink_to("data")
    monkeypatch.setattr("odradek.log.management.manager.check_distinct", lambda log_dirs: None)
    with pytest.raises(LogError, match="same directory"):
        served(tmp_path / "data", tmp_path / "link")
    assert contents(Broker(tmp_path / "data").start().get_log(A0)) == RECORDS


@pytest.mark.parametrize("empty_log_in", [None, "x", "y"])
def test_the_stray_of_an_only_replica_is_restored(tmp_path, empty_log_in):
    write(tmp_path / "x").rename(tmp_path / "x" / STRAY)
    if empty_log_in:
        write(tmp_path / empty_log_in, 0)
    for _ in range(2):
        assert served(tmp_path / "x", tmp_path / "y") == RECORDS


@pytest.mark.parametrize("reason", ["newer records", "another broker", "more than one", "no topic id"])
def test_a_stray_that_is_unsafe_to_restore_stops_the_start(tmp_path, reason):
    stray = write(tmp_path).rename(tmp_path / STRAY)
    current = write(tmp_path, 50 if reason == "newer records" else 0, epoch=2)
    if reason == "more than one":
        shutil.copytree(stray, tmp_path / "a-0.1-stray")
    if reason == "no topic id":
        (stray / "partition.metadata").unlink()
    before = tree(stray), tree(current)
    with pytest.raises(LogError, match=reason):
        served(tmp_path, replicas=3 if reason == "another broker" else 1)
    assert (tree(stray), tree(current)) == before
    shutil.rmtree(current)
    stray.rename(current)
    assert served(tmp_path, replicas=3) == RECORDS


@pytest.mark.parametrize("name", [STRAY, "a-0.1-future"])
def test_nothing_is_renamed_while_the_log_may_be_in_an_offline_directory(tmp_path, name):
    copy = write(tmp_path / "x").rename(tmp_path / "x" / name)
    (tmp_path / "y").touch()
    served(tmp_path / "x", tmp_path / "y")
    assert copy.is_dir()


def test_the_checkpoint_of_the_current_log_does_not_empty_a_stray(tmp_path):
    stray = write(tmp_path, 10).rename(tmp_path / STRAY)
    before = tree(stray)
    write(tmp_path)
    (tmp_path / "log-start-offset-checkpoint").write_text("0\n1\na 0 20\n")
    assert served(tmp_path) == RECORDS[20:]
    assert tree(stray) == before


def test_a_future_log_without_its_source_is_set_aside(tmp_path):
    before = tree(write(tmp_path).rename(tmp_path / "a-0.1-future"))
    for _ in range(2):
        assert served(tmp_path) == []
    assert [tree(path) for path in tmp_path.glob("*-stray")] == [before]


@pytest.mark.parametrize("is_clean", [True, False])
@pytest.mark.parametrize("lost", ["*", "0*", "*.log"])
def test_an_emptied_directory_is_set_aside_and_gives_no_empty_log(tmp_path, lost, is_clean):
    directory = write(tmp_path)
    for path in directory.glob(lost):
        path.unlink()
    left = tree(directory)
    if not is_clean:
        (tmp_path / ".kafka_cleanshutdown").unlink()
    assert Broker(tmp_path).start().get_log(A0) is None
    [spare] = tmp_path.glob("a-0*")
    assert (spare.name.endswith("-stray"), tree(spare)) == (True, left)


def test_after_a_clean_stop_any_file_shows_that_a_directory_was_emptied(tmp_path):
    for path in [*write(tmp_path).glob("*.log"), tmp_path / "recovery-point-offset-checkpoint"]:
        path.unlink()
    assert Broker(tmp_path).start().get_log(A0) is None


@pytest.mark.parametrize("is_clean", [True, False])
def test_a_directory_that_had_no_records_is_loaded(tmp_path, is_clean):
    for path in write(tmp_path, 0).iterdir():
        path.unlink()
    if not is_clean:
        (tmp_path / ".kafka_cleanshutdown").unlink()
    assert Broker(tmp_path).start().get_log(A0).log_end_offset == 0


def damage(log_dir: Path, position: int) -> tuple[Path, bytes]:
    """Corrupt the first segment, and remove its index so that it is recovered."""
    segment = min(write(log_dir).glob("*.log"))
    data = bytearray(segment.read_bytes())
    data[position] ^= 0x40
    segment.write_bytes(data)
    segment.with_suffix(".index").unlink()
    return segment, bytes(data)


def forget_clean_shutdown(log_dir: Path) -> None:
    (log_dir / ".kafka_cleanshutdown").unlink()
    (log_dir / "recovery-point-offset-checkpoint").unlink()
    for seal in log_dir.rglob("*.seal.deleted"):  # nothing shows that the records were synced
        seal.unlink()


@pytest.mark.parametrize("position", [8, 110], ids=["length", "content"])
def test_an_index_rebuild_cuts_nothing(tmp_path, position):
    segment, data = damage(tmp_path, position)
    for _ in range(2):
        with pytest.raises(LogError, match="a-0 is damaged at offsets"):
            served(tmp_path)
    assert segment.read_bytes() == data


@pytest.mark.parametrize("position", [8, 110], ids=["length", "content"])
def test_batches_after_a_corrupt_one_are_salvaged(tmp_path, position):
    segment, data = damage(tmp_path, position)
    forget_clean_shutdown(tmp_path)
    for _ in range(2):
        served(tmp_path)
    (saved,) = segment.parent.glob(f"*{segment.stem}*.salvaged")
    assert segment.read_bytes() + saved.read_bytes() == data


def test_nothing_is_truncated_if_it_cannot_be_salvaged(tmp_path, monkeypatch):
    def disk_full(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    segment, data = damage(tmp_path, 110)
    forget_clean_shutdown(tmp_path)
    monkeypatch.setattr("odradek.log.segments.split.write_fully", disk_full)
    assert Broker(tmp_path).start().loading.waiting() == {A0}
    assert segment.read_bytes() == data
    assert not list(tmp_path.rglob("*.salvaged"))


@pytest.mark.parametrize("preallocated", [0, 5000])
def test_a_torn_last_batch_is_not_salvaged(tmp_path, preallocated):
    segment = max(write(tmp_path).glob("*.log"))
    segment.write_bytes(segment.read_bytes()[:-5] + bytes(preallocated))
    forget_clean_shutdown(tmp_path)
    assert served(tmp_path) == RECORDS[:-1]
    assert not list(tmp_path.rglob("*.salvaged"))


@pytest.mark.parametrize("cause", ["corruption", "start offset"])
def test_segments_that_recovery_drops_are_salvaged(tmp_path, cause):
    if cause == "corruption":
        damage(tmp_path, 110)
        forget_clean_shutdown(tmp_path)
    else:
        write(tmp_path)
        (tmp_path / "log-start-offset-checkpoint").write_text("0\n1\na 0 100\n")
    later = {path.read_bytes() for path in sorted(tmp_path.rglob("*.log"))[1:]}
    served(tmp_path)
    assert len(later) > 1
    assert later <= {path.read_bytes() for path in tmp_path.rglob("*.salvaged")}


def test_batches_with_offsets_out_of_order_are_salvaged(tmp_path):
    segment = min(write(tmp_path).glob("*.log"))
    data = segment.read_bytes() * 100
    segment.write_bytes(data)
    forget_clean_shutdown(tmp_path)
    served(tmp_path)
    (saved,) = segment.parent.glob(f"*{segment.stem}*.salvaged")
    assert segment.read_bytes() + saved.read_bytes() == data
