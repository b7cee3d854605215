"""`odradek dev --detach`: the same command in a session of its own, whose output is relayed until it is ready."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence

from odradek.client.errors import CommandError
from odradek.dev.discovery.running import close_log, log_file, notes_directory
from odradek.platform.children.program import ODRADEK
from odradek.platform.files import OPENER
from odradek.platform.processes import start_program

READY = "ready: "


def start_detached(arguments: Sequence[str]) -> tuple[int, str, str]:
    """Run `odradek dev ARGUMENTS` until it is ready or has failed: exit code (0: it runs), output and error output."""
    process = start_program([*ODRADEK, "dev", "--detached", *arguments], subprocess.PIPE, subprocess.STDOUT)
    assert process.stdout is not None
    with process.stdout as pipe:
        try:
            text = pipe.read().decode("utf-8", "replace")
        except KeyboardInterrupt:
            process.terminate()
            process.wait()
            raise
    errors, ready, rest = f"\n{text}".partition(f"\n{READY}")
    if ready:
        process.returncode = 0  # it outlives this process on purpose: no warning that it still runs
        return 0, READY + rest, f"{errors}\n"[1:]
    code = process.wait()
    return max(code, 1), "", text or f"odradek: the cluster exited with code {code} before it was ready\n"


class DetachedOutput:
    """Manages the file that takes a detached process's output once it is ready. The file stays if the cluster fails."""

    def __enter__(self) -> DetachedOutput:
        """Open the log file that takes the output. Raises CommandError."""
        try:
            notes_directory().mkdir(parents=True, exist_ok=True, mode=0o700)
            self._file = open(log_file(os.getpid()), "wb", opener=OPENER)
        except (OSError, RuntimeError) as error:
            raise CommandError(f"--detach needs a writable state directory: {error}; set XDG_STATE_HOME") from None
        self._is_redirected = False
        return self

    def redirect(self) -> None:
        """Send standard output and error to the file. Closing the pipe is what lets the starting command return."""
        for stream in (sys.stdout, sys.stderr):
            stream.flush()
            os.dup2(self._file.fileno(), stream.fileno())
        self._is_redirected = True

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._file.close()
        close_log(os.getpid(), failed=kind is not None and self._is_redirected)
