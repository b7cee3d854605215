from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Any

import pytest

from odradek.log.errors import LogError
from odradek.log.tools.verify import Severity, Verifier, log_bytes, partition_directories
from tests.unit.log.golden import LOGS
from tests.unit.log.harness import Harness, append


def _errors(path: Path) -> list[str]:
    return [f"{f.path}: {f.message}" for f in Verifier().verify(path) if f.severity is Severity.ERROR]


def test_golden_directories_are_sound() -> None:
    verified = 0
    for data in sorted(LOGS.glob("*/data")):
        verifier = Verifier()
        findings = list(verifier.verify(data))
        assert [f for f in findings if f.severity is Severity.ERROR] == [], data
        torn = [f for f in findings if "the broker truncates at startup" in f.message]
        assert len(torn) == ("4_unclean" in str(data))
        assert verifier.totals.bytes == log_bytes(data)
        verified += verifier.totals.partitions
    assert verified >= 5


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    target = tmp_path / "golden-0"
    shutil.copytree(LOGS / "1_clean" / "data" / "golden-0", target)
    (tmp_path / ".kafka_cleanshutdown").write_text("{}")
    return target


def test_progress_and_totals(directory: Path) -> None:
    seen: list[Any] = []
    verifier = Verifier(progress=seen.append)
    list(verifier.verify(directory))
    assert sum(seen) == log_bytes(directory) == verifier.totals.bytes
    assert verifier.totals.segments == 3
    assert partition_directories(directory.parent) == [directory]


@pytest.mark.parametrize(
    ("name", "position", "expected"),
    [
        ("00000000000000000000.log", 300, "wrong checksum"),
        ("00000000000000000000.log", 11, "wrong checksum"),
        ("00000000000000000079.log", 7, "out of order"),
        ("00000000000000000079.index", 7, "no batch begins"),
        ("00000000000000000079.index", 10, "begins at|does not follow|no batch begins"),
        ("00000000000000000079.timeindex", 3, "follows|has timestamp"),
        ("00000000000000000000.txnindex", 25, "ABORT marker"),
        ("leader-epoch-checkpoint", 0, "checkpoint"),
        ("partition.metadata", 0, "version"),
    ],
)
def test_damage_is_found(directory: Path, name: str, position: int, expected: str) -> None:
    assert _errors(directory) == []
    path = directory / name
    data = bytearray(path.read_bytes())
    data[position] ^= 0x10
    path.write_bytes(data)
    errors = _errors(directory)
    assert errors
    assert any(re.search(expected, error) and name in error for error in errors), errors


def test_torn_and_missing_files(directory: Path) -> None:
    last = max(directory.glob("*.log"))
    last.write_bytes(last.read_bytes()[:-5])
    assert any("bytes after the last complete batch" in error for error in _errors(directory))
    (directory.parent / ".kafka_cleanshutdown").unlink()
    assert _errors(directory) == []
    for suffix in (".index", ".timeindex"):
        last.with_suffix(suffix).unlink()
    snapshot = max(directory.glob("*.snapshot"))
    snapshot.write_bytes(b"x")
    warnings = [f.path for f in Verifier().verify(directory) if f.severity is Severity.WARNING]
    assert len(warnings) >= 4


def test_our_own_log_is_sound(tmp_path: Path) -> None:
    harness = Harness(tmp_path)
    log = harness.open()
    for i in range(100):
        append(log, b"%d" % i, b"x" * (i % 50))
    assert _errors(harness.partition_dir) == []
    harness.stop(log)
    assert _errors(harness.partition_dir) == []


def test_a_directory_called_like_a_segment_is_none(directory: Path) -> None:
    size = log_bytes(directory)
    for place in (directory, directory.parent):
        (place / f"{999:020d}.log").mkdir()
        (place / "x.log").mkdir()
    assert partition_directories(directory.parent) == [directory]
    assert log_bytes(directory.parent) == size
    assert _errors(directory.parent) == []


def test_a_directory_that_is_none(tmp_path: Path) -> None:
    with pytest.raises((OSError, LogError)):
        list(Verifier().verify(tmp_path / "absent"))


def test_damaged_offsets_are_not_called_a_normal_gap(directory: Path) -> None:
    path = directory / "00000000000000000000.log"
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 0xFF
    path.write_bytes(data)
    assert _errors(directory)
    assert [each for each in Verifier().verify(directory) if "gap" in each.message] == []


@pytest.fixture
def stopped(tmp_path: Path) -> Path:
    """A log directory after a clean stop."""
    shutil.copytree(LOGS / "1_clean" / "data", tmp_path / "data")
    (tmp_path / "data" / ".kafka_cleanshutdown").write_text("{}")
    return tmp_path / "data"


@pytest.mark.parametrize("verified", [".", "golden-0"])
def test_a_lost_last_segment_is_an_error(stopped: Path, verified: str) -> None:
    assert _errors(stopped / verified) == []
    last = max((stopped / "golden-0").glob("*.log"))
    for path in last.parent.glob(f"{last.stem}.*"):
        path.unlink()
    (error,) = _errors(stopped / verified)
    assert f"for golden-0, whose log ends at {int(last.stem)}" in error
    (stopped / ".kafka_cleanshutdown").unlink()
    assert _errors(stopped / verified) == [error]


@pytest.mark.parametrize(("before", "after"), [(0, 10**6), (10**6, 0)])
def test_a_recovery_point_that_moves_during_the_check_is_no_loss(stopped: Path, before: int, after: int) -> None:
    (stopped / ".kafka_cleanshutdown").unlink()

    def store(offset: int) -> None:
        (stopped / "recovery-point-offset-checkpoint").write_text(f"0\n2\ngolden 0 {offset}\nother 0 {offset}\n")

    store(before)
    found = Verifier(progress=lambda _: store(after)).verify(stopped)
    assert [each for each in found if each.severity is Severity.ERROR] == []


@pytest.mark.parametrize("is_clean", [True, False])
def test_a_lost_partition_is_an_error(stopped: Path, is_clean: bool) -> None:
    if not is_clean:
        (stopped / ".kafka_cleanshutdown").unlink()
    (stopped / "golden-0").rename(stopped / f"golden-0.{'a' * 32}-future")
    assert _errors(stopped) == []
    (stopped / f"golden-0.{'a' * 32}-future").rename(stopped / "golden-0.dlq-0")  # of another topic
    (stopped / f"golden-0.spare{'a' * 27}-stray").mkdir()  # of an earlier loss
    (error,) = _errors(stopped)
    assert "lists golden-0, which has no segments in this log directory" in error


def test_a_move_that_ends_during_the_check_is_no_loss(stopped: Path) -> None:
    future = (stopped / "golden-0").rename(stopped / f"golden-0.{'a' * 32}-future")
    (stopped / "later-0").mkdir()
    (stopped / "later-0" / f"{0:020d}.log").touch()
    errors = []
    for finding in Verifier().verify(stopped):
        if "later-0" in finding.path and future.exists():
            future.rename(stopped / "golden-0")
        errors += [finding] * (finding.severity is Severity.ERROR)
    assert (errors, future.exists()) == ([], False)


def test_the_working_directory_is_compared_with_its_checkpoint(stopped: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(stopped / "golden-0")
    for path in Path().glob(f"{max(Path().glob('*.log')).stem}.*"):
        path.unlink()
    (error,) = _errors(Path())
    assert "for golden-0, whose log ends at" in error


def test_a_partition_is_sound_although_the_checkpoint_beside_it_cannot_be_read(stopped: Path) -> None:
    (stopped / "recovery-point-offset-checkpoint").write_text("damaged")
    (finding,) = (each for each in Verifier().verify(stopped / "golden-0") if each.path.endswith("offset-checkpoint"))
    assert (finding.severity, "the log's end is not checked" in finding.message) == (Severity.WARNING, True)
    assert len(_errors(stopped)) == 1
