"""What the tests of this folder share."""

import contextlib
import ctypes
import os
import re
import subprocess
import sys
import threading
import time
from pathlib import Path

import psutil
import pywintypes
import win32api
import win32con
import win32file
import win32process

from odradek import Cluster

IS_WINE = hasattr(ctypes.WinDLL("ntdll"), "wine_get_version")
ODRADEK = str(Path(sys.executable).with_name("odradek.exe"))
START_S = 240
"""Under Wine, a broker needs seconds for its imports."""


def eventually(condition, timeout_s=90):
    deadline = time.monotonic() + timeout_s
    while not (found := condition()):
        assert time.monotonic() < deadline, "the condition did not come true in time"
        time.sleep(0.1)
    return found


def run(*command, data=b"", code=0, directory=None):
    """The output and the error output of a program, as bytes."""
    done = subprocess.run(command, input=data, capture_output=True, cwd=directory, timeout=800, check=False)
    assert done.returncode == code, (done.stdout + done.stderr).decode(errors="replace")
    return done.stdout, done.stderr


def python(program, **options):
    return run(sys.executable, "-c", program, **options)[0].decode().strip()


@contextlib.contextmanager
def started(brokers=1, **options):
    cluster = Cluster(brokers, **options).start(START_S)
    try:
        yield cluster
    finally:
        cluster.stop()


def long(path):
    return Path("\\\\?\\" + str(path))


def data_of(cluster, broker=0):
    return long(cluster.directory / f"broker-{broker}" / "data")


def values(cluster, topic):
    return [record.value for record in cluster.consume(topic, timeout=90)]


def logged(cluster, levels="ERROR|CRITICAL"):
    """The brokers' log lines of these levels, and whatever an exception has left."""
    text = "".join(cluster.logs(broker) for broker in range(cluster.brokers))
    return re.findall(rf"^(?:\[.*?\] (?:{levels}) |Traceback|.*BrokenRule).*", text, re.MULTILINE)


def descendants(pid):
    """The Python processes below this one."""
    return [each for each in psutil.Process(pid).children(recursive=True) if "python" in _program(each.pid)]


def _program(pid):
    """psutil asks in a way that Wine lacks."""
    process = win32api.OpenProcess(win32con.PROCESS_QUERY_INFORMATION | win32con.PROCESS_VM_READ, False, pid)
    return os.path.basename(win32process.GetModuleFileNameEx(process, 0))


def have_ended(processes):
    return not psutil.wait_procs(processes, timeout=90)[1]


def hold(path):
    """Open a file as most programs do: others may read and write it, but not rename or delete it."""
    sharing = win32file.FILE_SHARE_READ | win32file.FILE_SHARE_WRITE
    handle = win32file.CreateFile(str(path), win32file.GENERIC_READ, sharing, None, win32file.OPEN_EXISTING, 0, 0)
    return contextlib.closing(handle)


class Scanner(threading.Thread):
    """Like a virus scanner, it holds each new or changed file for a moment."""

    def __init__(self, directory):
        super().__init__(daemon=True)
        self._directory = long(directory)
        self._is_over = threading.Event()
        self.scanned = 0

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self._is_over.set()
        self.join()

    def run(self):
        seen = set()
        while not self._is_over.wait(0.05):
            with contextlib.ExitStack() as held:
                for version in (found := set(self._versions(self._directory))) - seen:
                    with contextlib.suppress(pywintypes.error):
                        held.enter_context(hold(version[0]))
                        self.scanned += 1
                seen = found
                self._is_over.wait(0.15)

    def _versions(self, folder):
        try:
            entries = list(os.scandir(folder))
        except OSError:
            return
        for entry in entries:
            if not entry.is_dir():
                yield entry.path, entry.stat().st_mtime_ns
            elif not entry.name.startswith("__"):  # the 100 internal partitions would make a round slow
                yield from self._versions(entry.path)
