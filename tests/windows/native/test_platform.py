"""The calls of `odradek.platform` behave as those of POSIX."""

import contextlib
import os
import selectors
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

import psutil
import pytest
import pywintypes
import win32file
import winerror
from support import eventually, have_ended, hold, python

from odradek.platform import processes
from odradek.platform.files import HeldError, fs, locks, long_path, plain_path, read_bytes, remove_tree, waiting_at_most
from odradek.platform.sockets import Selector

BYTES = b"a\r\nb\n\x1a\x00c"


@pytest.fixture
def file(tmp_path):
    fd = fs.open(path := tmp_path / "file", os.O_RDWR | os.O_CREAT | os.O_EXCL)
    yield path, fd
    os.close(fd)


def test_bytes_are_written_and_read_at_their_positions(file):
    path, fd = file
    assert os.write(fd, BYTES) == fs.pwrite(fd, memoryview(BYTES), 10) == 8
    assert path.read_bytes() == fs.pread(fd, 100, 0) == BYTES + b"\0\0" + BYTES
    assert fs.pread(fd, 100, 18) == fs.pread(fd, 100, 1 << 33) == fs.pread(fd, 0, 1) == b""
    fs.ftruncate(fd, 3)
    assert path.read_bytes() == b"a\r\n"


def test_errors_are_those_of_the_standard_library(file, tmp_path):
    with pytest.raises(FileNotFoundError, match="missing"):
        fs.open(tmp_path / "missing", os.O_RDONLY)
    with pytest.raises(FileExistsError):
        fs.open(file[0], os.O_WRONLY | os.O_CREAT | os.O_EXCL)
    with pytest.raises(FileNotFoundError):
        fs.unlink(tmp_path / "missing")
    with pytest.raises(PermissionError):  # no holder is the reason, so the wait ends
        fs.open(tmp_path, os.O_RDWR)


def test_a_file_that_is_only_read_can_be_synced(file):
    fd = fs.open(file[0], os.O_RDONLY)
    fs.fsync(fd)
    os.close(fd)


def test_the_name_of_an_open_file_is_free_once_it_is_deleted(file):
    path, fd = file
    fs.pwrite(fd, b"old", 0)
    fs.unlink(path)
    os.close(fs.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL))
    assert (path.read_bytes(), fs.pread(fd, 3, 0)) == (b"", b"old")


@pytest.mark.parametrize("held", ["source", "target"])
def test_a_rename_outwaits_its_holder(tmp_path, held):
    for name in ("source", "target"):
        (tmp_path / name).write_text(name)
    with hold(tmp_path / held) as handle:
        with waiting_at_most(50), pytest.raises(HeldError, match="is in use"):
            fs.replace(tmp_path / "source", tmp_path / "target")
        threading.Timer(3, handle.Close).start()  # longer than an error without a holder is doubted
        fs.replace(tmp_path / "source", tmp_path / "target")
    assert [each.read_text() for each in tmp_path.iterdir()] == ["source"]


def deny(monkeypatch, owner, name, error, for_s=3):
    """As a scanner's driver may: the call is refused for longer than a brief doubt, and no share mode shows it."""
    original, end = getattr(owner, name), time.monotonic() + for_s

    def call(path, *rest, **named):
        if time.monotonic() < end and os.path.basename(path) == "scanned":
            raise error
        return original(path, *rest, **named)

    monkeypatch.setattr(owner, name, call)


@pytest.mark.parametrize("make", [Path.touch, Path.mkdir])
def test_a_rename_outwaits_a_holder_that_does_not_show(tmp_path, monkeypatch, make):
    make(tmp_path / "scanned")
    deny(monkeypatch, os, "replace", OSError(0, "Access is denied", None, winerror.ERROR_ACCESS_DENIED))
    fs.rename(tmp_path / "scanned", tmp_path / "renamed")
    assert os.listdir(tmp_path) == ["renamed"]


@pytest.mark.parametrize("code", [winerror.ERROR_ACCESS_DENIED, winerror.ERROR_DIR_NOT_EMPTY])
def test_a_folders_removal_outwaits_a_holder_that_does_not_show(tmp_path, monkeypatch, code):
    (tmp_path / "scanned").mkdir()
    deny(monkeypatch, os, "rmdir", OSError(0, "Refused", None, code))
    remove_tree(str(tmp_path / "scanned"))
    assert os.listdir(tmp_path) == []


def test_an_open_in_a_log_directory_outwaits_a_holder_that_does_not_show(tmp_path, monkeypatch):
    (tmp_path / "scanned").write_bytes(BYTES)
    deny(monkeypatch, win32file, "CreateFile", pywintypes.error(winerror.ERROR_ACCESS_DENIED, "CreateFile", "Denied"))
    assert read_bytes(Path(long_path(tmp_path / "scanned"))) == BYTES


@pytest.mark.parametrize("cause", ["a read-only target", "a folder as the target", "no right to the folder"])
def test_a_denial_with_a_lasting_cause_is_an_error(tmp_path, monkeypatch, cause):
    (folder := tmp_path / "scanned").mkdir()
    (source := folder / "scanned").touch()
    target = folder / "target"
    if cause == "a read-only target":
        target.touch()
        target.chmod(0o444)
    elif cause == "a folder as the target":
        target.mkdir()
    else:
        denial = pywintypes.error(winerror.ERROR_ACCESS_DENIED, "CreateFile", "Denied")
        deny(monkeypatch, win32file, "CreateFile", denial, 600)
    deny(monkeypatch, os, "replace", OSError(0, "Access is denied", None, winerror.ERROR_ACCESS_DENIED), 600)
    with waiting_at_most(10_000), pytest.raises(PermissionError):
        fs.replace(source, target)


def test_a_rename_takes_the_name_of_an_open_file_but_not_before_its_source_is_free(file, tmp_path):
    target, fd = file
    fs.pwrite(fd, b"old", 0)
    (source := tmp_path / "source").write_bytes(b"new")
    with waiting_at_most(50):
        with pytest.raises(HeldError):
            fs.replace(source, target)
        with hold(source), pytest.raises(HeldError):
            fs.rename(source, target)
        assert target.read_bytes() == b"old"
        fs.rename(source, target)
    assert (target.read_bytes(), fs.pread(fd, 3, 0)) == (b"new", b"old")


def test_the_name_of_a_mapped_file_is_free_once_it_is_deleted(tmp_path, monkeypatch):
    def refuse(path):  # Wine would delete it
        raise OSError(0, "Access is denied", path, 5)

    (path := tmp_path / "mapped").touch()
    with monkeypatch.context() as patch:
        patch.setattr(os, "unlink", refuse)
        fs.unlink(path)
    assert [each.suffix for each in tmp_path.iterdir()] == [".deleted"]


def test_a_start_names_the_folder_that_it_waits_for(tmp_path):
    program = """
import os
from odradek.platform.files import waiting_at_most
from odradek.log.recovery import strays
os.mkdir("held-0")
file = open("held-0/file", "w")
strays.logger.addFilter(lambda record: print(record.getMessage()) or file.close())
with waiting_at_most(10_000):
    strays.apply_rename(os.path.abspath("held-0"), "held-0.1-delete")
"""
    assert python(program, directory=tmp_path).endswith(
        "held-0 is in use; the broker will start once its files are closed"
    )
    assert os.listdir(tmp_path) == ["held-0.1-delete"]


def test_a_lock_excludes_others_but_lets_them_read(tmp_path):
    (path := tmp_path / "lock").write_text("note")
    with path.open() as other:
        with path.open("r+") as owner:
            locks.flock(owner, locks.LOCK_EX)
            with pytest.raises(BlockingIOError):
                locks.flock(other, locks.LOCK_SH | locks.LOCK_NB)
            assert other.read() == "note"
        locks.flock(other, locks.LOCK_EX)


@pytest.mark.parametrize("plain", [r"C:\a b\c", r"\\server\share\c"])
def test_long_paths(plain):
    path = long_path(plain.replace("\\c", "/x/../c"))
    assert path.startswith("\\\\?\\")
    assert (long_path(path), plain_path(path)) == (path, plain)


def test_the_selector_takes_more_sockets_than_select():
    with contextlib.ExitStack() as stack, Selector() as selector:
        pairs = [[stack.enter_context(each) for each in socket.socketpair()] for _ in range(600)]
        for reader, _ in pairs:
            selector.register(reader, selectors.EVENT_READ)
        assert selector.select(0.01) == []
        pairs[-1][1].send(b"x")
        pairs[0][1].close()
        eventually(lambda: {key.fileobj for key, _ in selector.select(1)} == {pairs[0][0], pairs[-1][0]})


def test_a_channel_admits_only_the_holder_of_its_token(monkeypatch):
    with contextlib.closing(processes.Channel()) as channel:
        with socket.create_connection(("127.0.0.1", int(channel.name))) as stranger:
            stranger.sendall(bytes(16))
            assert channel.connection(0.5) is None
        monkeypatch.setattr(os, "environ", dict(channel.environment))
        with processes.open_channel(channel.name) as child:
            channel.connection(5).sendall(b"x")
            assert child.recv(1) == b"x"


def test_a_channel_waits_for_no_silent_caller_and_keeps_a_slow_child():
    with contextlib.ExitStack() as stack:
        channel = stack.enter_context(contextlib.closing(processes.Channel()))
        address = "127.0.0.1", int(channel.name)
        callers = []
        for _ in range(70):
            callers.append(stack.enter_context(socket.create_connection(address, 30)))
            assert channel.connection(0) is None
        assert callers[0].recv(1) == b""  # it has made room
        callers[-1].sendall(bytes.fromhex(*channel.environment.values()))
        channel.connection(30).sendall(b"x")
        assert (callers[-1].recv(1), callers[-2].recv(1)) == (b"x", b"")


def test_a_channel_outlasts_a_caller_that_resets_its_connection(monkeypatch):
    def reset(_):
        patch.undo()
        raise ConnectionResetError

    with contextlib.closing(processes.Channel()) as channel, pytest.MonkeyPatch.context() as patch:
        monkeypatch.setattr(os, "environ", dict(channel.environment))
        patch.setattr(socket.socket, "accept", reset)
        with processes.open_channel(channel.name):
            assert channel.connection(30) is not None


SERVER = """
import os, subprocess, sys
from odradek.platform.children.parent import end_with_parent
from odradek.dev.children.stop_request import StopRequest
end_with_parent()
stop = StopRequest()
helper = subprocess.Popen([sys._base_executable, "-c", "input()"], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
print(os.getpid(), helper.pid, flush=True)
while not stop.is_set:
    stop.wait(20)
    print(flush=True)
"""


@pytest.fixture
def server(tmp_path):
    with (output := tmp_path / "output").open("wb") as file:
        child = processes.start_program([sys.executable, "-c", SERVER], file, subprocess.STDOUT, is_server=True)
    pid, helper = map(int, eventually(lambda: "\n" in output.read_text() and output.read_text().split()))
    assert pid == child.pid
    yield child, psutil.Process(helper), output
    child.kill()
    child.wait()


def test_a_child_is_paused_resumed_and_asked_to_stop(server):
    child, _, output = server
    for number in (processes.SIGCONT, processes.SIGSTOP, processes.SIGSTOP):
        child.send_signal(number)
    time.sleep(0.5)
    written = output.read_bytes()
    time.sleep(0.5)
    assert output.read_bytes() == written
    child.send_signal(processes.SIGCONT)
    eventually(lambda: output.read_bytes() != written)
    child.send_signal(signal.SIGTERM)
    assert child.wait(60) == 0


def test_a_kill_ends_the_helpers_too(server):
    child, helper, _ = server
    helper.suspend()  # or it would end with its input
    processes.kill_session(child)
    assert child.wait(60) == 137
    assert have_ended([helper])
