"""The store in a folder, and the one in memory that stands for a store in other tests."""

import errno
import os
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from odradek.log.remote.store.interface import NotFound, StoreError
from odradek.log.remote.store.opening import open_store
from odradek.platform.files import locks
from tests.support.memory_store import MemoryStore
from tests.support.store_conformance import StoreConformance

_OPEN = """
import os, signal, sys
from odradek.log.remote.store.opening import open_store
from odradek.log.remote.store.interface import Conflict
store = open_store(sys.argv[1], {})
"""


@pytest.fixture
def root(tmp_path):
    (tmp_path / "the store").mkdir()
    return tmp_path / "the store"


@pytest.fixture
def store(root):
    return open_store(root.as_uri(), {})


def process(root, code, **options):
    return subprocess.Popen([sys.executable, "-c", _OPEN + code, root.as_uri()], **options)


def content(root):
    return sorted(str(path.relative_to(root)) for path in root.rglob("*") if not path.name.startswith("lock-"))


def assert_outage(store):
    for request in (
        lambda: store.get("a/b"),
        lambda: store.get_range("a/b", 0, 1),
        lambda: store.put("a/b", b"x"),
        lambda: store.add("a/b", b"x"),
        lambda: store.replace("a/b", b"x", None),
        lambda: store.replace("a/b", b"x", "version"),
        lambda: store.delete(["a/b"]),
        lambda: list(store.keys("a/")),
        lambda: store.folders("a/"),
    ):
        with pytest.raises(StoreError) as raised:
            request()
        assert type(raised.value) is StoreError


class TestMemory(StoreConformance):
    @pytest.fixture
    def store(self):
        return MemoryStore()


class TestFolder(StoreConformance):
    pass


def test_a_missing_root_is_an_outage_and_is_not_created(store, root):
    root.rmdir()
    assert_outage(store)
    assert not root.exists()


def test_an_empty_mount_point_is_an_outage_until_the_disk_is_back(store, root):
    store.put("a/b", b"kept")
    reader = open_store(root.as_uri(), {})
    reader.get("a/b")
    away = root.rename(root.with_name("away"))
    root.mkdir()
    assert_outage(store)
    assert_outage(reader)
    root.rmdir()
    away.rename(root)
    assert store.get("a/b").data == b"kept"


def test_a_root_that_vanishes_during_a_write_is_not_created_again(store, root, monkeypatch):
    store.put("a/b", b"x")
    monkeypatch.setattr(os, "fsync", lambda _: shutil.rmtree(root, ignore_errors=True))
    with pytest.raises(StoreError):
        store.put("a/c/d", b"x")
    assert not root.exists()


def test_reading_writes_nothing(store, root):
    with pytest.raises(NotFound):
        store.get("a/b")
    assert (list(store.keys("")), store.folders(""), content(root)) == ([], [], [])


def test_emptied_folders_are_removed(store, root):
    store.put("a/b/c/0", b"x")
    store.put("a/d", b"x")
    store.delete(["a/b/c/0"])
    assert content(root) == [".odradek", "a", "a/d"]
    store.delete(["a/d"])
    assert content(root) == [".odradek"]


def test_the_file_and_every_folder_above_it_are_synced(store, root, monkeypatch):
    store.put("a/b/other", b"x")
    synced = []
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append((os.fstat(fd).st_ino, (root / "a/b/c").exists())))
    store.put("a/b/c", b"x")
    file, top, middle, parent = ((root / name).stat().st_ino for name in ("a/b/c", "", "a", "a/b"))
    assert synced == [(file, False), (top, False), (middle, False), (parent, True)]
    synced.clear()
    store.get("a/b/c")
    assert synced == [(parent, True)]


def test_added_files_are_synced_before_their_names_exist_and_each_folder_once_afterwards(store, root, monkeypatch):
    store.put("a/b/0/other", b"x")
    keys, synced = [f"a/b/{folder}/{file}" for folder in range(3) for file in "xy"], []
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append((os.fstat(fd).st_ino, sum(map(exists, keys)))))

    def exists(key):
        return (root / key).exists()

    for key in keys:
        store.add(key, key.encode())
    assert synced == [((root / key).stat().st_ino, earlier) for earlier, key in enumerate(keys)]
    synced.clear()
    with ThreadPoolExecutor(2) as pool:
        store.sync_names(keys, pool)
    folders = ("", "a", "a/b", "a/b/0", "a/b/1", "a/b/2")
    assert sorted(synced) == sorted(((root / name).stat().st_ino, len(keys)) for name in folders)
    assert [store.get(key).data.decode() for key in keys] == keys


def test_a_folder_that_cannot_be_synced_fails_the_added_files(store, monkeypatch):
    def broken(_):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    store.add("a/b", b"x")
    monkeypatch.setattr(os, "fsync", broken)
    with ThreadPoolExecutor(1) as pool, pytest.raises(StoreError, match=os.strerror(errno.EIO)):
        store.sync_names(["a/b"], pool)


def test_a_full_disk_keeps_the_old_object_and_no_temporary_file(store, root, monkeypatch):
    def full(_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    store.put("a", b"old")
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", full)
        with pytest.raises(StoreError, match="No space left"):
            store.put("a", b"new")
    assert (store.get("a").data, content(root)) == (b"old", [".odradek", "a"])


def test_what_a_killed_writer_left_is_invisible_and_is_removed(store, root):
    code = "import pathlib; pathlib.Path.rename = lambda *_: os.kill(os.getpid(), signal.SIGKILL)\n"
    assert process(root, code + "store.put('a/b/c', b'x')").wait() == -signal.SIGKILL
    assert len(content(root)) == 4
    assert (list(store.keys("")), store.folders("")) == ([], [])
    store.delete(["unrelated"])
    assert (store.folders(""), content(root)) == ([], [".odradek"])


def test_a_paused_writer_keeps_its_temporary_file_and_delays_others_until_their_deadline(root):
    code = """
import pathlib
rename = pathlib.Path.rename
pathlib.Path.rename = lambda *paths: (print(flush=True), sys.stdin.read(), rename(*paths))
store.replace('a', b'paused', None)
"""
    store = open_store(root.as_uri(), {"request.timeout.ms": "20"})
    with process(root, code, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as paused:
        paused.stdout.readline()
        with pytest.raises(StoreError, match="has held the lock"):
            store.replace("a", b"other", None)
    assert (paused.returncode, store.get("a").data) == (0, b"paused")


def test_a_lock_that_is_held_over_smb_is_waited_for(store, root, monkeypatch):
    flock = locks.flock

    def as_over_smb(fd, operation):
        try:
            flock(fd, operation)
        except BlockingIOError:
            raise PermissionError(errno.EACCES, "Permission denied") from None

    monkeypatch.setattr(locks, "flock", as_over_smb)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda number: store.put("a", b"%d" % number), range(40)))
    with store._locked("a"), pytest.raises(StoreError, match="has held the lock"):
        open_store(root.as_uri(), {"request.timeout.ms": "20"}).put("a", b"other")


def test_processes_that_count_together_lose_no_update(store, root):
    code = """
done = 0
while done < 30:
    data, version = store.get('count')
    try:
        store.replace('count', b'%d' % (int(data) + 1), version)
        done += 1
    except Conflict:
        pass
"""
    store.put("count", b"0")
    assert [each.wait() for each in [process(root, code) for _ in range(3)]] == [0, 0, 0]
    assert store.get("count").data == b"90"


def test_a_write_succeeds_while_others_remove_its_empty_folder(store, root):
    def churn(name):
        for _ in range(40):
            store.put(f"a/b/{name}", name.encode())
            assert store.get(f"a/b/{name}").data == name.encode()
            store.delete([f"a/b/{name}"])

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(churn, "xyz"))
    assert content(root) == [".odradek"]


def test_a_listing_does_not_enter_lost_and_found(store, root):
    (root / "lost+found").mkdir()
    (root / "lost+found" / "file").touch()
    assert list(store.keys("")) == store.folders("") == []


def test_a_listing_does_not_follow_a_link_out_of_the_store(store, root):
    outside = Path(shutil.copytree(root, root.with_name("outside")))
    (outside / "file").touch()
    (root / "link").symlink_to(outside)
    assert "link/file" not in store.keys("")


def test_a_first_write_of_another_thread_is_no_loss_of_content(store, monkeypatch):
    is_directory = os.path.isdir

    def overtaken(path):
        found = is_directory(path)
        monkeypatch.undo()
        store.put("other", b"")
        return found

    monkeypatch.setattr(os.path, "isdir", overtaken)
    store.put("key", b"value")
    assert sorted(store.keys("")) == ["key", "other"]
