"""Each job of docs/spark/jobs.md, submitted with the zip to a driver and workers whose Python lacks Odradek.

`odradek spark JOB` cannot show what the zip lacks, since its driver finds that in the installation.
"""

import pyspark
import pytest

from odradek.spark_jobs.jobs import JOBS
from odradek.spark_jobs.tables.jars.cache import local_jars
from odradek.spark_jobs.tables.jars.selection import DELTA, DELTA_SETTINGS, format_jars
from tests.spark.test_cluster_pages import COMMANDS, RESULTS
from tests.spark.test_cluster_pages import terminal as terminal

pytestmark = pytest.mark.timeout(900)


@pytest.fixture(scope="module")
def submit(terminal):
    terminal.run("odradek spark package && odradek spark launcher")

    def run(job, options=""):
        launcher = f"spark-submit {options} --py-files odradek-spark.zip odradek-job.py"
        return terminal.run(COMMANDS[job].replace("odradek spark", launcher))

    return run


def delta_options():
    jars = ",".join(map(str, local_jars(format_jars(DELTA, pyspark.__version__))))
    return " ".join([f"--jars {jars}", *(f"--conf {key}={value}" for key, value in DELTA_SETTINGS.items())])


@pytest.mark.parametrize("job", JOBS)
def test_job(terminal, submit, monkeypatch, job):
    if job == "restore" and not (terminal.directory / "clicks-archive").exists():
        submit("archive")
    monkeypatch.setenv("ODRADEK_JAR_DIR", terminal.variables["ODRADEK_JAR_DIR"])
    done = submit(job, delta_options() if job == "table" else "")
    assert RESULTS[job](terminal, done.stdout), done.stdout
