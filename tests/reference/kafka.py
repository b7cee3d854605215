"""Fetches Apache Kafka's jars once and starts its brokers and tools from them.

The jars lie in ``.cache`` of the repository, or in the folder that ODRADEK_CACHE names (several checkouts can share
one). Without Maven or Java 17 the tests that need them are skipped, or fail in CI.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

from odradek.client.errors import MissingPrerequisiteError
from odradek.dev.zookeeper.apache import find_java
from tests import tiers
from tests.support import prerequisites
from tests.support.fetched import fetched_once
from tests.support.prerequisites import unavailable

VERSION = "3.9.1"
OLDER_VERSIONS = ("2.4.1", "2.6.3", "2.8.2")
"""Sources that the tools must read. Only their brokers are fetched."""
ROOT = Path(__file__).resolve().parents[2]
FETCH_TIMEOUT_S = 900
_COPY = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy"

LOG4J = """\
log4j.rootLogger=INFO, out
log4j.appender.out=org.apache.log4j.ConsoleAppender
log4j.appender.out.layout=org.apache.log4j.PatternLayout
log4j.appender.out.layout.ConversionPattern=[%d] %p %m (%c)%n
"""

# As Kafka's own scripts set it up for tools: what they print is theirs alone.
TOOLS_LOG4J = """\
log4j.rootLogger=WARN, err
log4j.appender.err=org.apache.log4j.ConsoleAppender
log4j.appender.err.target=System.err
log4j.appender.err.layout=org.apache.log4j.PatternLayout
log4j.appender.err.layout.ConversionPattern=[%d] %p %m (%c)%n
"""


class ReferenceUnavailableError(Exception):
    """Apache Kafka can't run here; the message says why."""


def cache_folder() -> Path:
    """Where fetched jars are kept."""
    return Path(os.environ.get("ODRADEK_CACHE", ROOT / ".cache"))


def libraries(version: str = VERSION) -> Path:
    """The folder of Kafka's jars, fetched by Maven if need be. Raises ReferenceUnavailableError."""
    tiers.check_system("Apache Kafka")
    try:
        java = find_java()
    except MissingPrerequisiteError as error:
        raise ReferenceUnavailableError(str(error)) from None
    shown = subprocess.run([java, "-version"], capture_output=True, text=True, timeout=60, check=False).stderr
    match = re.search(r'version "(\d+)', shown)
    if match is None or int(match[1]) < 17:
        raise ReferenceUnavailableError(f"Apache Kafka needs Java 17 or newer, found: {shown.splitlines()[:1]}")
    folder = cache_folder() / f"kafka-{version}" / "libs"
    return fetched_once(folder, lambda: _fetch(version, folder))


def tiered_storage_jars() -> Path:
    """The folder of the test jars that have Kafka's `LocalTieredStorage`. Skips as `require` does."""
    folder = require().with_name("tiered-storage")

    def fetch() -> None:
        for name in ("kafka-storage", "kafka-clients"):
            _fetch(VERSION, folder, ("dependency:copy", f"-Dartifact=org.apache.kafka:{name}:{VERSION}:jar:test"))

    try:
        return fetched_once(folder, fetch)
    except ReferenceUnavailableError as error:
        unavailable(f"no Apache Kafka here: {error}")


def maven_jars(name: str, *artifacts: str) -> Path:
    """A folder in the cache with these artifacts, without their dependencies."""
    folder = cache_folder() / name

    def fetch() -> None:
        copy = [prerequisites.require("mvn", "maven"), "-q", "-B", "-ntp", _COPY, f"-DoutputDirectory={folder}"]
        for artifact in artifacts:
            command = [*copy, f"-Dartifact={artifact}"]
            done = subprocess.run(
                command, cwd=folder, capture_output=True, text=True, timeout=FETCH_TIMEOUT_S, check=False
            )
            assert done.returncode == 0, f"Maven could not fetch {artifact}: {done.stdout[-500:]}"

    return fetched_once(folder, fetch)


def _fetch(version: str, folder: Path, goal: tuple[str, ...] = ("dependency:copy-dependencies",)) -> None:
    maven = shutil.which("mvn")
    if maven is None:
        raise ReferenceUnavailableError("Maven is not installed: apt-get install maven")
    command = [
        maven,
        "-q",
        "-B",
        "-ntp",
        f"-Dkafka.version={version}",
        "-f",
        str(Path(__file__).with_name("older.xml" if version in OLDER_VERSIONS else "pom.xml")),
        *goal,
        f"-DoutputDirectory={folder}",
    ]
    done = subprocess.run(command, capture_output=True, text=True, timeout=FETCH_TIMEOUT_S, check=False)
    if done.returncode:
        raise ReferenceUnavailableError(f"Maven could not fetch Kafka {version}: {done.stdout[-500:]}")


def require(version: str = VERSION) -> Path:
    """The jars, or a skip with the reason (a failure when the reference is required)."""
    try:
        return libraries(version)
    except ReferenceUnavailableError as error:
        unavailable(f"no Apache Kafka here: {error}")


def java_command(libs: Path, main_class: str, *arguments: str, heap: str = "512m", tool: bool = False) -> list[str]:
    """A command that runs a class of Kafka's jars, quiet at start and small; a ``tool`` logs warnings only."""
    return [
        find_java(),
        f"-Xmx{heap}",
        "-XX:+UseSerialGC",
        "-XX:TieredStopAtLevel=1",
        f"-Dlog4j.configuration=file:{_log4j_file(libs, tool)}",
        "-cp",
        f"{libs}/*",
        main_class,
        *arguments,
    ]


def _log4j_file(libs: Path, tool: bool) -> Path:
    file = libs.parent / ("tools-log4j.properties" if tool else "log4j.properties")
    if not file.exists():
        partial = file.with_suffix(f".{os.getpid()}")
        partial.write_text(TOOLS_LOG4J if tool else LOG4J)
        partial.replace(file)
    return file


def run_tool(
    main_class: str, *arguments: str, stdin: str | None = None, timeout_s: float = 120
) -> subprocess.CompletedProcess[str]:
    """Run one of Kafka's shell tools, for example ``org.apache.kafka.tools.TopicCommand``."""
    return subprocess.run(
        java_command(require(), main_class, *arguments, tool=True),
        input=stdin,
        capture_output=True,
        text=True,
        timeout=timeout_s,
        check=False,
    )
