"""A Spark Connect server of the installed PySpark, on 127.0.0.1 and a free port."""

import contextlib
import sys
from pathlib import Path

import pyspark

from odradek.dev.ports import free_ports, is_listening
from odradek.platform.children.child import ManagedProcess
from odradek.spark_jobs.workers.package import python_with_folder
from odradek.timer.polling import wait_until
from tests.spark.standalone import SMALL_JVM
from tests.support.cluster import CLOCK, HOST, python_environment


@contextlib.contextmanager
def running_connect(directory, confs=None):
    """Yields the server's `sc://` URL. Its log is `connect.log` in the directory."""
    (port,) = free_ports(1)
    settings = {
        "spark.connect.grpc.binding.address": HOST,
        "spark.connect.grpc.binding.port": port,
        "spark.driver.host": HOST,
        "spark.driver.bindAddress": HOST,
        "spark.driver.extraJavaOptions": SMALL_JVM,
        "spark.sql.shuffle.partitions": 2,
        "spark.ui.enabled": "false",
        **(confs or {}),
    }
    home = Path(pyspark.__file__).parent
    command = [str(home / "bin" / "spark-submit"), "--master", "local[2]"]
    for key, value in settings.items():
        command += ["--conf", f"{key}={value}"]
    command += ["--class", "org.apache.spark.sql.connect.service.SparkConnectServer", "spark-internal"]
    python = python_with_folder(sys.executable)
    environment = {**python_environment(), "SPARK_HOME": str(home), "SPARK_LOCAL_IP": HOST}
    environment |= {"PYSPARK_PYTHON": python, "PYSPARK_DRIVER_PYTHON": python}
    log = directory / "connect.log"
    server = ManagedProcess("connect", command, log, environment=environment, directory=directory)
    try:
        assert wait_until(lambda: is_listening(HOST, port), CLOCK, 180_000), server.log_tail(40)
        yield f"sc://{HOST}:{port}"
    finally:
        server.stop()


@contextlib.contextmanager
def connected(url):
    """A Connect session that leaves a classic session of this process as the active one."""
    from pyspark.sql.connect.session import SparkSession

    session = SparkSession(url)
    try:
        yield session
    finally:
        session.stop()
