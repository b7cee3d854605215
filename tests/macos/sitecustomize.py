"""Imitates macOS in every Python process that has this folder on `PYTHONPATH`.

It hides `/proc`, `/dev/full`, packet socket pairs and the calls that macOS lacks, and adds two that it has. Only this
repository's code is told that the platform is "darwin", because the standard library and the installed wheels remain
those of Linux.
"""

import errno
import fcntl
import os
import select
import socket
import sys
from types import ModuleType

del select.epoll, select.POLLRDHUP
import selectors  # noqa: E402 (its poll selector stands for kqueue)

_poll, selectors.DefaultSelector = select.poll, selectors.PollSelector
del select.poll, selectors.PollSelector
_ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
_ON_LINUX = ("hatch_build.py", "platform/compiled.py")
_HIDDEN = {
    os: "memfd_create posix_fadvise posix_fallocate fdatasync eventfd pidfd_open pipe2 splice copy_file_range "
    "sched_getaffinity sched_setaffinity RWF_NOWAIT O_DIRECT O_PATH",
    socket: "MSG_MORE MSG_CMSG_CLOEXEC TCP_CORK TCP_QUICKACK TCP_KEEPIDLE TCP_USER_TIMEOUT SO_PEERCRED",
}
for _module, _names in _HIDDEN.items():
    for _name in _names.split():
        vars(_module).pop(_name, None)
    _module.__all__ = [each for each in _module.__all__ if each in vars(_module)]

_readlink, _fcntl, _socketpair = os.readlink, fcntl.fcntl, socket.socketpair
fcntl.F_GETPATH, fcntl.F_FULLFSYNC = 50, 51


def _darwin_fcntl(fd, command, argument=0):
    if command == fcntl.F_GETPATH:
        return os.fsencode(_readlink(f"/proc/self/fd/{fd}")).ljust(len(argument), b"\0")
    return 0 if command == fcntl.F_FULLFSYNC else _fcntl(fd, command, argument)


def _darwin_socketpair(family=None, type=socket.SOCK_STREAM, proto=0):
    if type == socket.SOCK_SEQPACKET:
        raise OSError(errno.EPROTONOSUPPORT, os.strerror(errno.EPROTONOSUPPORT))
    return _socketpair(family, type, proto)


def _hide_proc(path):
    if isinstance(path, str | os.PathLike) and f"{path}/".startswith(("/proc/", "/dev/full/")):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(path))


def _without_proc(function):
    def call(path, *arguments, **options):
        _hide_proc(path)
        return function(path, *arguments, **options)

    for able in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
        if function in able:
            able.add(call)
    return call


def _audit(event, arguments):
    if event in ("open", "os.listdir", "os.scandir"):
        _hide_proc(arguments[0])


def _is_ours(frame):
    """Except the build hook and the loader of its library, which Linux's compiler has made."""
    file = frame.f_code.co_filename
    return file.startswith(_ROOT) and "site-packages" not in file and not file.endswith(_ON_LINUX)


def _poll_for_others(name):
    """PySpark needs `poll`, which only some builds of Python for macOS lack."""
    if name != "poll" or _is_ours(sys._getframe(1)):
        raise AttributeError(f"module 'select' has no attribute {name!r}")
    return _poll


class _System(ModuleType):
    def __new__(cls, *arguments):
        return ModuleType(*arguments)  # importlib creates every module as `type(sys)`

    @property
    def platform(self):
        return "darwin" if _is_ours(sys._getframe(1)) and vars(sys)["platform"] == "linux" else vars(sys)["platform"]

    @platform.setter
    def platform(self, name):
        vars(sys)["platform"] = name


fcntl.fcntl, select.__getattr__ = _darwin_fcntl, _poll_for_others
os.stat, os.readlink = _without_proc(os.stat), _without_proc(os.readlink)
socket.socketpair = _darwin_socketpair
sys.addaudithook(_audit)
sys.__class__ = _System
