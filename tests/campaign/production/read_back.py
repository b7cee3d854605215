"""The PySpark job that reads all committed records through the `odradek` data source, in a process of its own."""

from __future__ import annotations

import json
import sys
from pathlib import Path

from odradek.platform.children.child import ManagedProcess
from odradek.spark_jobs.driver.session import open_session, security_options
from odradek.timer.polling import wait_until
from tests.campaign.production.checks import Row
from tests.campaign.production.deployment import READER, Deployment
from tests.campaign.production.plan import PREFIX, parse_id
from tests.support.cluster import CLOCK, HOST, python_environment

_TIMEOUT_MS = 1_800_000


def read_with_spark(deployment: Deployment) -> list[Row]:
    """Run the job and load its output."""
    directory = deployment.directory
    output = directory / "read-back"
    arguments = [deployment.cluster.bootstrap, str(deployment.properties_file(READER)), str(output)]
    command = [sys.executable, "-m", __name__, *arguments]
    job = ManagedProcess(
        "spark", command, directory / "spark.log", environment=python_environment(), directory=directory
    )
    try:
        wait_until(lambda: not job.is_running, CLOCK, _TIMEOUT_MS, 500)
        assert job.poll() == 0, f"the Spark job failed or timed out:\n{job.log_tail(60)}"
    finally:
        job.kill()
    return [
        Row(
            (row["topic"], row["partition"]),
            row["offset"],
            *parse_id(row.get("id", "")),
            bytes.fromhex(row.get("key", "")),
            row.get("digest"),
        )
        for file in output.glob("*.json")
        for row in map(json.loads, file.read_text().splitlines())
    ]


def _job(bootstrap: str, properties: str, output: str) -> None:
    settings = ("spark.ui.enabled=false", f"spark.driver.host={HOST}", f"spark.driver.bindAddress={HOST}")
    spark = open_session("read-back", "local[2]", settings, short=True)
    options = {
        "kafka.bootstrap.servers": bootstrap,
        "kafka.isolation.level": "read_committed",
        "subscribePattern": f"{PREFIX}.*",
        "includeHeaders": "true",
        **security_options(Path(properties)),
    }
    records = spark.read.format("odradek").options(**options).load()
    identity = "string(get(headers, 0).value) AS id"
    rows = records.selectExpr("topic", "partition", "offset", identity, "hex(key) AS key", "sha2(value, 256) AS digest")
    rows.repartition(1).write.json(output)
    spark.stop()


if __name__ == "__main__":
    _job(*sys.argv[1:])
