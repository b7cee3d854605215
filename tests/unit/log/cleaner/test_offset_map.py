"""The cleaner's table of keys."""

from __future__ import annotations

import errno
import os
from array import array
from hashlib import md5
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.log.cleaner import offset_map
from odradek.log.cleaner.key_table import KeyTable
from odradek.log.cleaner.offset_map import OffsetMap
from tests.support.platforms import linux_only


@given(st.lists(st.binary(max_size=3), max_size=60))
def test_offset_map_is_a_map(keys: list[bytes]) -> None:
    offsets, model = OffsetMap(24 * 61), {}
    for offset, key in enumerate(keys):
        offsets.put(key, offset)
        model[key] = offset
    assert offsets.size == len(model)
    for key in [*keys, b"absent"]:
        assert offsets.get(key) == model.get(key, -1)


@linux_only("reads the resident memory from /proc")
def test_few_keys_take_little_of_the_memory_that_a_map_may_have() -> None:
    def resident_kb() -> int:
        status = Path("/proc/self/status").read_text()
        return int(next(line for line in status.splitlines() if line.startswith("VmRSS")).split()[1])

    before = resident_kb()
    offsets = OffsetMap(128 << 20)
    for number in range(100):
        offsets.put(b"%d" % number, number)
    # Nor do keys that are only looked for, of which a log may have very many.
    for number in range(20_000):
        assert offsets.get(b"absent %d" % number) == -1
    assert resident_kb() - before < 16 << 10


def test_a_full_map_refuses() -> None:
    offsets = OffsetMap(24 * 3)
    for offset in range(3):
        offsets.put(bytes([offset]), offset)
    with pytest.raises(ValueError):
        offsets.put(b"more", 3)
    assert offsets.get(b"more") == -1
    with pytest.raises(ValueError):
        OffsetMap(23)


def test_keys_with_the_same_md5_stay_apart() -> None:
    first = b"TEXTCOLLBYfGiJUETHQ4hAcKSMd5zYpgqf1YRDhkmxHkhPWptrkoyz28wnI9V0aHeAuaKnak"
    second = first.replace(b"hAcK", b"hEcK")
    assert md5(first).digest() == md5(second).digest()
    offsets = OffsetMap(1 << 20)
    offsets.put(first, 1)
    offsets.put(second, 2)
    assert (offsets.get(first), offsets.get(second)) == (1, 2)


def test_long_keys_take_no_more_slots_than_short_ones(tmp_path: Path) -> None:
    offsets = OffsetMap(24 * 5000, str(tmp_path))
    keys = [b"%01000d" % number for number in range(4500)]
    assert offsets.put_all(keys + keys[::2], array("q", range(6750)), 4501) == 6750
    assert (offsets.size, list(tmp_path.iterdir())) == (4500, [])
    assert [offsets.get(key) for key in keys] == [n if n % 2 else 4500 + n // 2 for n in range(4500)]


@pytest.mark.parametrize("filler", [b"", bytes(1 << 20)], ids=["in memory", "in the file"])
def test_a_key_is_not_taken_for_another_with_the_same_hash(tmp_path, monkeypatch, filler) -> None:
    tables = []
    monkeypatch.setattr(offset_map, "KeyTable", lambda slots, recent: tables.append(slots) or KeyTable(slots, recent))
    offsets = OffsetMap(24 * 4, str(tmp_path))
    (table,) = tables
    offsets.put(b"first", 1)
    offsets.put(filler, 2)
    offsets.put(b"last", 3)
    stored = next(index for index in range(0, 8, 2) if table[index + 1] == 1)
    position = table[stored] % (1 << 40)
    for other in (b"firsT", b"firs", b"first\0"):
        for index in range(0, 8, 2):
            table[index] = hash(other) % (1 << 63) >> 40 << 40 | position
        assert offsets.get(other) == -1
    for index in range(0, 8, 2):
        table[index], table[index + 1] = hash(b"first") % (1 << 63) >> 40 << 40 | position, 1
    assert offsets.get(b"first") == 1


def test_on_a_full_disk_long_keys_fill_the_memory_and_one_always_fits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.statvfs", lambda _: SimpleNamespace(f_bavail=4096, f_frsize=4096))
    offsets = OffsetMap(1 << 20)
    offsets.put(bytes(2 << 20), 7)
    assert (offsets.put_all([None, b"k"], array("q", [8, 9]), 100), offsets.latest_offset) == (1, 7)


@pytest.mark.parametrize("code", [errno.EDQUOT, errno.ENOSPC])
def test_a_file_that_cannot_grow_fills_the_map_and_returns_the_space(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, code: int
) -> None:
    """An error would take the log directory offline. `statvfs` does not show a user's quota."""
    pwrite, files, quota = os.pwrite, set(), 3 << 19

    def limited(fd: int, data: bytes, position: int) -> int:
        files.add(fd)
        if position >= quota:
            raise OSError(code, os.strerror(code))
        return pwrite(fd, data[: quota - position], position)

    monkeypatch.setattr(os, "pwrite", limited)
    offsets, keys = OffsetMap(24 * 10, str(tmp_path)), [bytes([number]) * (1 << 20) for number in range(3)]
    assert offsets.put_all(keys, array("q", range(3)), 9) == 2
    assert [offsets.get(key) for key in keys] == [0, 1, -1]
    assert [os.fstat(fd).st_size for fd in files] == [4 + (1 << 20)]
