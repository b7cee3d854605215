"""A PostgreSQL server with logical decoding, from Debian's package."""

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from odradek.dev.ports import free_ports
from odradek.platform.children.child import ManagedProcess
from tests.support.cluster import HOST
from tests.support.prerequisites import require, unavailable

USER = "postgres"


class Postgres:
    def __init__(self, job):
        installed = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
        self._programs = installed[-1].parent if installed else unavailable("apt-get install postgresql")
        (self.port,) = free_ports(1)
        # PostgreSQL refuses to run as root, and another user cannot enter pytest's directories.
        data = job.cleanup.enter_context(tempfile.TemporaryDirectory(prefix="odradek-postgres-"))
        as_user = []
        if os.geteuid() == 0:
            shutil.chown(data, USER, USER)
            as_user = [require("setpriv", "util-linux"), f"--reuid={USER}", f"--regid={USER}", "--clear-groups"]
        initdb = [self._programs / "initdb", "--no-sync", "--auth=trust", f"--username={USER}", "--encoding=UTF8", data]
        subprocess.run([*as_user, *initdb], cwd=data, timeout=120, check=True)
        options = [f"--listen_addresses={HOST}", f"--port={self.port}", "--unix_socket_directories="]
        command = [*as_user, str(self._programs / "postgres"), "-D", data, *options, "--wal_level=logical"]
        server = ManagedProcess("PostgreSQL", command, job.directory / "postgres.log", directory=Path(data))
        job.cleanup.callback(server.stop)
        # SIGTERM alone waits for the clients.
        job.cleanup.callback(server.signal, signal.SIGINT)
        job.wait(lambda: self.run("SELECT 1"), "PostgreSQL is ready", ignoring=(subprocess.CalledProcessError,))

    def run(self, sql):
        """Run statements in one transaction; the output has a line per row."""
        command = [self._programs / "psql", "-XAtq", "-h", HOST, "-p", str(self.port), "-U", USER, "-c", sql]
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=60, check=True).stdout
