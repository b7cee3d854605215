"""Earlier releases: their source from git history, and the data directories that they wrote."""

from __future__ import annotations

import contextlib
import hashlib
import io
import re
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path

from odradek.platform.children.child import ManagedProcess
from odradek.timer.polling import wait_until
from tests.support.cluster import CLOCK, START_TIMEOUT_MS, STOP_TIMEOUT_S, Broker, main_module
from tests.support.paths import GOLDEN, ROOT
from tests.support.prerequisites import require, unavailable

# Named after the ZooKeeper server that they start by default.
JAVA_RELEASE = "b5a8ebb"
EMBEDDED_RELEASE = "b436027"
# The first with `kafka4`. It stores offsets without topic ids.
KAFKA4_RELEASE = "ebe500a"
# The first with tiered storage, a schema registry, topic ids in offsets, and offsets in the commits of a table.
TIERED_RELEASE = "a8363a9"
# The first with seals, recorded log starts, eligible replicas, intents in the store, and table contracts.
SEALED_RELEASE = "3dfb127"
# The first with records of compaction, of clean stops and of restores, and with the header `odradek.timestamp`.
STOPS_RELEASE = "88e100b"
# The first with processes and machines, and with log starts in ZooKeeper.
MACHINES_RELEASE = "bee8153"
# The first with `.odradek_session`.
SESSIONS_RELEASE = "11d0706"
# The first that reads ahead and keeps a reserve on its disks. It adds no format.
RESERVE_RELEASE = "8bb7b05"
# The first that drains a leader and forks the servers of test clusters. It adds no format.
DRAINS_RELEASE = "be23347"
# The first with isolation, and with the claims of Spark's tasks.
CLAIMS_RELEASE = "02057fe"
# The first with portions, and with topics in the markers of Spark's writes.
PORTIONS_RELEASE = "d24883c"
# The first with the catalogs of archives, the keys of upserts, and the highest schema ids. The last without a journal.
CATALOGS_RELEASE = "35daf44"
# The first with a journal, origins, backups and cluster files. The last without closed topics.
JOURNAL_RELEASE = "15844f9"
# The first with closed topics, backups of format 2, and the lives of topics in archives.
CLOSING_RELEASE = "2c8c6fa"
RELEASES = [
    JAVA_RELEASE,
    EMBEDDED_RELEASE,
    KAFKA4_RELEASE,
    TIERED_RELEASE,
    SEALED_RELEASE,
    STOPS_RELEASE,
    MACHINES_RELEASE,
    SESSIONS_RELEASE,
    RESERVE_RELEASE,
    DRAINS_RELEASE,
    CLAIMS_RELEASE,
    PORTIONS_RELEASE,
    CATALOGS_RELEASE,
    JOURNAL_RELEASE,
    CLOSING_RELEASE,
]
ROLLING_RELEASES = RELEASES[-2:]
"""Those whose brokers may run beside today's."""
FIXTURES = GOLDEN / "releases"


def since(release: str) -> list[str]:
    """This release and the later ones."""
    return RELEASES[RELEASES.index(release) :]


def source_of(release: str, directory: Path) -> Path:
    """Extract a release's source into `directory`. Without git history the test is skipped, or fails in CI."""
    done = subprocess.run([require("git"), "archive", release], cwd=ROOT, capture_output=True, check=False)
    if done.returncode:
        unavailable(f"needs a full clone: {done.stderr.decode()}")
    with tarfile.open(fileobj=io.BytesIO(done.stdout)) as archive:
        archive.extractall(directory)
    return directory


def run_from(broker: Broker, source: Path) -> None:
    """The broker runs this source tree from its next start on."""
    broker.tree, broker.environment["PYTHONPATH"] = source, str(source)


def data_of(release: str, directory: Path) -> Path:
    """Extract what the release's `odradek dev --data-dir` wrote; see `tests.support.release_data`."""
    with tarfile.open(FIXTURES / f"{release}.tar.xz") as archive:
        archive.extractall(directory)
    return directory


def checksums(directory: Path) -> dict[Path, str]:
    """SHA-256 of every file below a directory."""
    files = (path for path in directory.rglob("*") if path.is_file())
    return {path.relative_to(directory): hashlib.sha256(path.read_bytes()).hexdigest() for path in files}


@contextlib.contextmanager
def serving(source: Path, log_file: Path, *arguments: str, **environment: str) -> Iterator[str]:
    """Run `odradek dev` or `odradek zookeeper` from a source tree. Yields the address in its ready line."""
    log_file.unlink(missing_ok=True)
    environment = {"PYTHONPATH": str(source), "XDG_STATE_HOME": str(log_file.parent), **environment}
    command = [sys.executable, "-m", main_module(source), *arguments]
    process = ManagedProcess(arguments[0], command, log_file, environment=environment, directory=source)
    try:
        wait_until(lambda: "ready: " in process.log_tail() or not process.is_running, CLOCK, START_TIMEOUT_MS)
        ready = re.search(r"ready: [a-z.]+=(\S+)", process.log_tail())
        assert ready, process.log_tail()
        yield ready[1]
    finally:
        process.stop(STOP_TIMEOUT_S)
