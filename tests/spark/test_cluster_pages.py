"""The commands of docs/spark/jobs.md and cluster.md, on a master and two workers whose Python lacks Odradek."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from deltalake import DeltaTable

import odradek
from odradek.spark_jobs.jobs import JOBS
from tests.reference.kafka import cache_folder
from tests.spark.releases import old_python
from tests.spark.standalone import SMALL_JVM, bare_python, standalone
from tests.spark.test_secured import TOPIC, secured  # noqa: F401
from tests.support.paths import ROOT

VALUES = [b"click %d" % number for number in range(30)]
PROGRAM = """
import os
from pyspark.sql import SparkSession

options = {"kafka.bootstrap.servers": os.environ["ODRADEK_BOOTSTRAP_SERVERS"], "subscribe": "clicks"}
print("rows:", SparkSession.builder.getOrCreate().read.format("odradek").load(**options).count())
"""

pytestmark = pytest.mark.timeout(900)


def commands(page):
    text = (ROOT / "docs" / "spark" / page).read_text(encoding="utf-8")
    return [line for block in re.findall(r"```sh\n(.*?)```", text, re.DOTALL) for line in block.splitlines()]


COMMANDS = {line.split()[2]: line for line in commands("jobs.md")}


class Terminal:
    """A user's shell in an empty directory, beside the brokers and Spark's cluster."""

    def __init__(self, directory, spark, brokers, target):
        self.directory, self.spark, self.brokers, self.target = directory / "user", spark, brokers, target
        self.directory.mkdir()
        settings = {
            "spark.master": spark.master,
            "spark.ui.enabled": "false",
            "spark.executor.memory": "512m",
            "spark.driver.extraJavaOptions": SMALL_JVM,
            "spark.executor.extraJavaOptions": SMALL_JVM,
            "spark.cores.max": "2",
            "spark.scheduler.minRegisteredResourcesRatio": "1",
            "spark.databricks.delta.snapshotPartitions": "2",
        }
        (directory / "spark-defaults.conf").write_text("".join(f"{key} {value}\n" for key, value in settings.items()))
        self.variables = spark.environment(
            PATH=f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            SPARK_CONF_DIR=str(directory),
            ODRADEK_JAR_DIR=str(cache_folder() / "spark-jars"),
            ODRADEK_BOOTSTRAP_SERVERS=brokers.bootstrap_servers,
            MASTER=spark.master,
            TARGET=target.bootstrap_servers,
            LOG_DIRS=" ".join(str(each.parent) for each in (directory / "brokers").rglob("clicks-0")),
        )

    def run(self, command, status=0, **variables):
        self._earlier = self.spark.executors()
        environment = {**os.environ, **self.variables, **variables}
        done = subprocess.run(
            ["sh", "-c", command], cwd=self.directory, env=environment, capture_output=True, text=True, timeout=600
        )
        assert done.returncode == status, f"{done.stdout[-3000:]}\n{done.stderr[-6000:]}"
        return done

    def zips(self):
        """The names of the zips that each executor of the last command has received."""
        return [[each.name for each in place.glob("*.zip")] for place in self.spark.executors() - self._earlier]

    def text(self, name):
        return (self.directory / name).read_text()


@pytest.fixture(scope="module")
def terminal(tmp_path_factory):
    directory = tmp_path_factory.mktemp("pages")
    with (
        odradek.Cluster(1, data_dir=directory / "brokers") as brokers,
        odradek.Cluster(1) as target,
        standalone(directory / "standalone") as spark,
    ):
        brokers.create_topic("clicks", 2)
        brokers.create_topic("counts")
        for partition in range(2):
            brokers.produce("clicks", *VALUES[partition::2], key="user", partition=partition)
        user = Terminal(directory, spark, brokers, target)
        assert "No module named 'odradek'" in user.run("$PYSPARK_PYTHON -c 'import odradek'", status=1).stderr
        yield user


def values(cluster, topic):
    return sorted(record.value for record in cluster.consume(topic))


RESULTS = {
    "archive": lambda user, output: output.count("records=15") == 2,
    "mirror": lambda user, output: values(user.target, "east.clicks") == sorted(VALUES),
    "reassignment-plan": lambda user, output: json.loads(user.text("plan.json"))["version"] == 1,
    "restore": lambda user, output: values(user.brokers, "clicks-restored") == sorted(VALUES),
    "segment-audit": lambda user, output: "findings: none" in output and "clicks-1" in user.text("audit.html"),
    "table": lambda user, output: DeltaTable(user.directory / "clicks-table").to_pyarrow_dataset().count_rows() == 30,
    "topic-report": lambda user, output: "records=30" in output and "<svg" in user.text("clicks.html"),
    "windowed-counts": lambda user, output: sum(json.loads(v)["count"] for v in values(user.brokers, "counts")) == 30,
}


@pytest.mark.parametrize("job", JOBS)
def test_job(terminal, job):
    """The master comes from spark-defaults.conf."""
    if job == "restore" and not (terminal.directory / "clicks-archive").exists():
        terminal.run(COMMANDS["archive"])
    done = terminal.run(COMMANDS[job])
    assert RESULTS[job](terminal, done.stdout), done.stdout
    assert [len(each) for each in terminal.zips()] == ([] if job == "reassignment-plan" else [1, 1])
    assert "INFO TaskSetManager" not in done.stderr


def test_only_the_first_executor_has_odradek(terminal, tmp_path):
    """The check has one task, so it misses the other executor like one that starts later."""
    executors = (terminal.spark.home / "work").resolve()
    (python := tmp_path / "python").write_text(
        f'#!/bin/sh\ncase $PWD in "{executors}"/app-*) ln -sT "$PWD" {tmp_path}/first 2>/dev/null\n'
        f'[ "$(readlink {tmp_path}/first)" = "$PWD" ] || '
        f'{{ touch {tmp_path}/second; exec {terminal.spark.python} "$@"; }}\n'
        f'esac\nexec {sys.executable} "$@"\n'
    )
    python.chmod(0o755)
    done = terminal.run(f"{COMMANDS['topic-report']} --conf spark.default.parallelism=1", PYSPARK_PYTHON=str(python))
    assert "records=30" in done.stdout
    assert (tmp_path / "second").exists()
    assert "Traceback" not in done.stderr


def test_a_lost_executor_leaves_no_open_transaction(terminal):
    terminal.brokers.create_topic("lost")
    program = ROOT / "tests" / "spark" / "lost_executor.py"
    python = dict.fromkeys(("PYSPARK_PYTHON", "PYSPARK_DRIVER_PYTHON"), sys.executable)
    done = terminal.run(f"spark-submit --conf spark.task.maxFailures=1 {program} lost", **python, PYTHONPATH=str(ROOT))
    assert json.loads(done.stdout.splitlines()[-1]) == {"before": ["odradek-lost-0"], "has failed": True, "after": []}


def test_deployment(terminal):
    (terminal.directory / "job.py").write_text(PROGRAM)
    direct, package, launcher, submitted, own = commands("cluster.md")
    assert "records=30" in terminal.run(direct).stdout
    assert [len(each) for each in terminal.zips()] == [1, 1]
    terminal.run(package)
    terminal.run(launcher)
    assert "records=30" in terminal.run(submitted).stdout
    assert terminal.zips() == [["odradek-spark.zip"]] * 2
    assert "rows: 30" in terminal.run(own).stdout


def test_the_file_of_a_streaming_job_is_submitted(terminal):
    """The driver has Odradek, and its own zip is the one that is sent."""
    job = ROOT / "spark_jobs" / "jobs" / "archive.py"
    terminal.run("odradek spark package mine.zip")
    command = f"spark-submit --py-files mine.zip {job} submitted-archive --topics clicks"
    assert RESULTS["archive"](terminal, terminal.run(command, PYSPARK_DRIVER_PYTHON=sys.executable).stdout)
    assert terminal.zips() == [["mine.zip"]] * 2


def test_the_jaas_files_of_the_driver_and_the_executors(terminal, secured):  # noqa: F811
    """These executors have Odradek installed."""
    options = secured.options("bob")
    for name in ("driver.conf", "executor.conf"):
        (terminal.directory / name).write_text(f"KafkaClient {{ {options['kafka.sasl.jaas.config']} }};")
    settings = "".join(f"{name.removeprefix('kafka.')}={value}\n" for name, value in options.items())
    (terminal.directory / "client.properties").write_text(re.sub(r"sasl\.jaas\.config=.*\n", "", settings))
    login = f"extraJavaOptions={SMALL_JVM} -Djava.security.auth.login.config"
    done = terminal.run(
        f"odradek spark topic-report --topics {TOPIC} -b {secured.bootstrap} --command-config client.properties "
        f"--conf 'spark.driver.{login}=driver.conf' --conf 'spark.executor.{login}=./executor.conf' "
        "--conf spark.files=executor.conf",
        PYSPARK_PYTHON=sys.executable,
    )
    assert "records=200" in done.stdout


def refusal(terminal, python):
    error = terminal.run(COMMANDS["topic-report"], status=1, PYSPARK_PYTHON=str(python)).stderr
    assert "Traceback" not in error
    assert "\tat " not in error
    return [line for line in error.splitlines() if " WARN " not in line][-1]  # the JVM may log while it ends


def test_executors_that_lack_libraries(terminal, tmp_path):
    message = refusal(terminal, bare_python(tmp_path, without=("cramjam", "lz4")))
    assert "lacks cramjam, lz4. Run `pip install cramjam lz4` on the driver and every executor" in message


def test_executors_with_an_old_python(terminal):
    message = refusal(terminal, old_python() / "bin" / "python")
    assert f"workers run Python 3.10, but this driver runs Python 3.{sys.version_info.minor}. Install" in message
