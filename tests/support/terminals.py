"""The command `odradek` as a process, with pipes or on a pseudo-terminal."""

import contextlib
import os
import pty
import signal
import subprocess
import sys

from tests.support.cluster import ROOT, python_environment
from tests.support.polling import eventually, is_readable


@contextlib.contextmanager
def running_command(*arguments, **streams):
    command = [sys.executable, "-m", "odradek", *arguments]
    streams.setdefault("stderr", subprocess.PIPE)
    # A test runner in the background ignores SIGINT, and so would the command.
    restore = lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)  # noqa: E731
    environment = {**os.environ, **python_environment(), "TERM": "xterm"}
    with subprocess.Popen(command, cwd=ROOT, env=environment, preexec_fn=restore, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def terminal():
    ours, theirs = pty.openpty()
    with open(ours, "r+b", buffering=0) as keyboard, open(theirs, "r+b", buffering=0) as device:
        yield keyboard, device


class Output:
    """What a process has written to a pipe or a terminal so far."""

    def __init__(self, stream):
        self._descriptor = stream.fileno()
        self._data = b""

    def lines(self):
        """The complete ones."""
        while is_readable(self._descriptor) and (more := os.read(self._descriptor, 1 << 20)):
            self._data += more
        return self._data[: self._data.rfind(b"\n") + 1].decode().splitlines()

    def wait_for(self, count):
        eventually(lambda: len(self.lines()) >= count, lambda: f"{count} lines, not {self.lines()[-20:]}", timeout_s=90)
        return self.lines()
