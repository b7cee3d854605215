"""The embedded ZooKeeper as a child process that only this user can reach.

It asks for no login, and holds ACLs and credentials. It therefore listens on a Unix socket in a private directory:
a loopback port would be open to other users, to other containers of a pod, and to the host with `network_mode: host`.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from odradek.platform.children.child import STOP_TIMEOUT_S
from odradek.platform.children.parent import tie
from odradek.platform.children.program import ODRADEK


class SocketZooKeeper:
    """Runs the embedded ZooKeeper in a child process. The constructor returns once the server is ready.

    The child ends with this process, however that ends.
    """

    def __init__(self, data: Path, error_type: type[Exception]) -> None:
        """Call from the main thread. Raises `error_type` if the server does not start."""
        self._directory = tempfile.mkdtemp(prefix="odradek-")
        self.socket_path = os.path.join(self._directory, "zookeeper")
        environment, inherited = tie()
        # In its own session, so that Ctrl-C does not stop it before the broker's controlled shutdown.
        self._process = subprocess.Popen(
            [*ODRADEK, "zookeeper", f"--host={self.socket_path}", f"--data-dir={data}"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            env=os.environ | environment,
            pass_fds=inherited,
            start_new_session=True,
        )
        assert self._process.stdout is not None
        with self._process.stdout as output:
            is_ready = output.readline().startswith(b"ready")
        if not is_ready:
            self.stop()
            raise error_type(f"the embedded ZooKeeper did not start in {data}; see the previous log line for the cause")

    @property
    def is_running(self) -> bool:
        return self._process.poll() is None

    def stop(self) -> None:
        self._process.terminate()
        try:
            self._process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        shutil.rmtree(self._directory, ignore_errors=True)
