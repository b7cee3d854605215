"""The rules of Windows that Wine does not enforce, for each process that has this folder on `PYTHONPATH`.

Where a rule cannot be imitated, a call that would depend on it raises `BrokenRule`. The sources are Microsoft's pages
on FILE_RENAME_INFORMATION, DeleteFile, LockFileEx, SO_REUSEADDR and the maximum path length, and libuv's `tcp.c`.
"""

import ctypes
import os
import select
import socket
import sys
import time
from functools import wraps

import pywintypes
import win32file

MAX_PATH, MAX_FOLDER, MAX_SELECT, REFUSAL_S, TICK_NS = 259, 247, 512, 2, 15_625_000
_CreateFile = win32file.CreateFile


class BrokenRule(BaseException):
    """No handler may take it for an error of its own."""


def before(owner, name):
    """Run the decorated check before each call of a function."""

    def install(check):
        original = getattr(owner, name)

        @wraps(original)
        def checked(*arguments, **options):
            check(*arguments)
            return original(*arguments, **options)

        setattr(owner, name, checked)
        return check

    return install


# ---- files


@before(os, "stat")
@before(os, "lstat")
@before(win32file, "CreateFile")
def check_path(path, *_, limit=MAX_PATH):
    """A path has 260 characters with its terminator, unless it has the prefix, which allows only backslashes."""
    if isinstance(path, str | os.PathLike):
        path = os.fspath(path)
        if not path.startswith("\\\\?\\"):
            if len(os.path.abspath(path)) > limit:
                raise OSError(0, "The system cannot find the path specified", path, 3)
        elif "/" in path:
            raise OSError(0, "The filename, directory name, or volume label syntax is incorrect", path, 123)


def check_folder(source):
    """A folder cannot be renamed while any file in it is open, whatever that file's share mode."""
    for folder, _, names in os.walk(source):
        for name in names:
            try:
                _CreateFile(os.path.join(folder, name), win32file.GENERIC_READ, 0, None, 3, 0, 0).Close()
            except pywintypes.error as error:
                raise OSError(0, "Access is denied", source, 5) from error


def on_event(event, arguments):
    if event in ("open", "os.listdir", "os.scandir", "os.remove", "os.rmdir", "os.truncate", "os.utime"):
        check_path(arguments[0])
    elif event == "os.mkdir":
        check_path(arguments[0], limit=MAX_FOLDER)
    elif event == "os.rename":
        check_path(arguments[0])
        check_path(arguments[1])
        check_folder(arguments[0])
    elif event == "mmap.__new__" and arguments[0] != -1:
        # Wine would let a mapped file be deleted. This one has a handle that refuses that under Wine too.
        if not final_name(arguments[0]).endswith("faults.lock"):
            raise BrokenRule("a mapped file cannot be deleted")
    elif event == "os.kill":
        raise BrokenRule("os.kill sends a console event, or ends the process at once")
    elif event == "socket.bind" and is_reserved(arguments[1][1]):
        raise OSError(0, "An attempt was made to access a socket in a way forbidden by its permissions", None, 10013)


def final_name(fd):
    import msvcrt

    return win32file.GetFinalPathNameByHandle(msvcrt.get_osfhandle(fd), 0)


@before(win32file, "LockFileEx")
def check_lock(handle, flags, low, high, place):
    if not place.OffsetHigh:
        raise BrokenRule("a lock also blocks reads and writes of its range")


# ---- sockets


def is_reserved(port):
    """Hyper-V reserves ranges of 100 ports. Here it has a quarter of those from which test clusters choose."""
    return 10_000 <= port < 32_768 and port // 100 % 4 == 0


@before(select, "select")
def check_select(*lists):
    if any(len(each) > MAX_SELECT for each in lists[:3]):
        raise ValueError("too many file descriptors in select()")


@before(socket.socket, "setsockopt")
def check_option(sock, level, option, value, *_):
    if (level, option) == (socket.SOL_SOCKET, socket.SO_REUSEADDR) and value:
        raise BrokenRule("SO_REUSEADDR takes a port that is in use")


_without_retransmissions = set()
_connect, _getaddrinfo, _function = socket.socket.connect, socket.getaddrinfo, ctypes.WinDLL.__getitem__


def connect(sock, address):
    """A refused connection takes 2 s, unless SIO_TCP_INITIAL_RTO has turned the retransmissions off."""
    is_quick = sock.fileno() in _without_retransmissions
    _without_retransmissions.discard(sock.fileno())
    try:
        _connect(sock, address)
    except ConnectionRefusedError:
        if not is_quick:
            time.sleep(waited_s := min(REFUSAL_S, sock.gettimeout() or REFUSAL_S))
            if waited_s < REFUSAL_S:
                raise TimeoutError("timed out") from None
        raise


def function(library, name):
    def ioctl(fd, code, setting, *_):
        assert code == 0x98000011, "Wine has to be told of this ioctl"
        if setting[2] == 0xFE:
            _without_retransmissions.add(fd)

    return ioctl if name == "WSAIoctl" else _function(library, name)


def getaddrinfo(host, port, family=0, *arguments, **options):
    """`localhost` is IPv6 first."""
    found = _getaddrinfo(host, port, family, *arguments, **options)
    if host == "localhost" and not family:
        found.insert(0, (socket.AF_INET6, *found[0][1:4], ("::1", found[0][4][1], 0, 0)))
    return found


socket.socket.connect, socket.getaddrinfo, ctypes.WinDLL.__getitem__ = connect, getaddrinfo, function

# ---- the clock of Python before 3.13

_monotonic_ns = time.monotonic_ns
time.monotonic_ns = lambda: _monotonic_ns() // TICK_NS * TICK_NS
time.monotonic = lambda: _monotonic_ns() // TICK_NS * TICK_NS / 1e9

sys.addaudithook(on_event)
