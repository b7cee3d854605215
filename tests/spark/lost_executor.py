"""A program for spark-submit, whose executor is killed in the middle of a write: TOPIC. Prints JSON."""

import json
import os
import signal
import sys
import threading
import time
from pathlib import Path

from pyspark.sql import SparkSession
from pyspark.sql import functions as f

from odradek.network.client.cluster_client import ClusterClient
from tests.spark.topics import open_on
from tests.support.cluster import CLOCK
from tests.support.polling import eventually

bootstrap, topic = os.environ["ODRADEK_BOOTSTRAP_SERVERS"], sys.argv[1]
client, is_open, found = ClusterClient(bootstrap, "checks", CLOCK), Path("is-open").absolute(), {}


def value(number):
    """Kills the executor's JVM and the process groups of its Python daemons, as the loss of their machine would."""
    if number == 30_000:
        while not is_open.exists():
            time.sleep(0.05)
        own = os.getpgid(0)
        jvm = int(Path(f"/proc/{own}/stat").read_text().rpartition(")")[2].split()[1])
        assert b"CoarseGrainedExecutorBackend" in Path(f"/proc/{jvm}/cmdline").read_bytes()
        daemons = {
            int(pid) for each in Path(f"/proc/{jvm}/task").glob("*/children") for pid in each.read_text().split()
        }
        os.kill(jvm, signal.SIGSTOP)
        for daemon in daemons - {own}:
            os.killpg(daemon, signal.SIGKILL)
        os.kill(jvm, signal.SIGKILL)
        os.killpg(own, signal.SIGKILL)
    return "x" * 1000


def watch():
    eventually(lambda: open_on(client, topic), timeout_s=300)
    found["before"] = open_on(client, topic)
    is_open.touch()


spark = SparkSession.builder.getOrCreate()
threading.Thread(target=watch, daemon=True).start()
rows = spark.range(0, 40_000, 1, 1).select(f.udf(value, useArrow=False)("id").alias("value"))
options = {"kafka.bootstrap.servers": bootstrap, "odradek.delivery": "effectively-once", "odradek.write.id": topic}
try:
    rows.write.format("odradek").mode("append").save(**options, topic=topic)
except Exception as error:
    found["has failed"] = "ExecutorLostFailure" in str(error)
time.sleep(5)
print(json.dumps({**found, "after": open_on(client, topic)}))
