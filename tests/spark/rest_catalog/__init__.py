"""Apache Iceberg's reference REST catalog as a process, fetched once by Maven."""

import contextlib
import subprocess
from pathlib import Path

import pyspark

from odradek.dev.ports import free_ports
from odradek.dev.zookeeper.apache import find_java
from odradek.platform.children.child import ManagedProcess
from odradek.timer.polling import wait_until
from tests.reference.kafka import cache_folder
from tests.support.cluster import CLOCK, HOST
from tests.support.fetched import fetched_once
from tests.support.prerequisites import require, unavailable

VERSION = "1.12.0"
GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"
HERE = Path(__file__).parent


def libraries():
    folder = cache_folder() / f"iceberg-rest-{VERSION}"

    def fetch():
        command = [require("mvn"), "-q", "-B", "-ntp", f"-Diceberg.version={VERSION}", "-f", HERE / "pom.xml", GOAL]
        done = subprocess.run([*command, f"-DoutputDirectory={folder}"], capture_output=True, text=True, timeout=900)
        if done.returncode:
            unavailable(f"Maven could not fetch Iceberg's REST catalog: {done.stdout[-500:]}")

    return fetched_once(folder, fetch)


@contextlib.contextmanager
def rest_catalog(directory):
    """The URL of a catalog that keeps its tables in a directory."""
    (port,) = free_ports(1)
    hadoop = Path(pyspark.__file__).parent.glob("jars/hadoop-client-*.jar")
    logging = Path(pyspark.__file__).parent.glob("jars/jcl-over-slf4j-*.jar")
    class_path = ":".join(map(str, [libraries() / "*", *hadoop, *logging]))
    command = [find_java(), "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx300m", "-cp", class_path]
    command += [str(HERE / "Serve.java"), HOST, str(port), str(directory)]
    process = ManagedProcess("catalog", command, directory / "catalog.log", directory=directory)
    try:
        wait_until(lambda: "catalog is ready" in process.log_tail() or not process.is_running, CLOCK, 120_000)
        assert "catalog is ready" in process.log_tail(), process.log_tail(40)
        yield f"http://{HOST}:{port}"
    finally:
        process.stop(30)
