"""Installing and using Odradek leaves the user's modules alone, whatever they are called."""

import pytest

from odradek import Cluster
from tests.installation.environments import users_project, write
from tests.site.test_start import ADDRESS, blocks
from tests.support.house import FOLDERS

USERS_BROKER = "import broker; from broker import orders; print(broker.OWNER, orders.COUNT)"
SAME_NAMES = {f"{name}.py": "OWNER = 'user'\n" for name in FOLDERS}


def test_an_installed_package_survives_install_and_uninstall(environment, requirement, tmp_path):
    environment.install(users_project(tmp_path / "shop"))
    before = {path: path.read_bytes() for path in environment.site_packages.rglob("*") if path.is_file()}
    environment.install(requirement)
    assert environment.evaluate(f"import odradek.broker.server.broker_server; {USERS_BROKER}") == "user 3"
    environment.pip("uninstall", "--yes", "odradek")
    assert environment.evaluate(USERS_BROKER) == "user 3"
    assert {path: path.read_bytes() for path in before} == before
    assert [path for path in environment.site_packages.rglob("*.p[yt]*") if "odradek" in path.name] == []


def test_an_editable_project_keeps_working(environment, requirement, tmp_path):
    environment.install("--editable", users_project(tmp_path / "shop"))
    environment.install(requirement)
    assert environment.evaluate(USERS_BROKER) == "user 3"
    assert environment.run("odradek", "topics", "--help").startswith("Usage: odradek topics")


@pytest.mark.timeout(900)
def test_the_first_spark_example_beside_modules_of_the_same_names(installed, tmp_path):
    [program] = blocks("spark.md", "python")
    # The executors' Python workers must see the user's module too.
    program += "print(spark.sparkContext.parallelize([1], 1).map(lambda _: __import__('log').OWNER).collect())\n"
    with Cluster(data_dir=tmp_path / "data") as cluster:
        job = write(tmp_path / "job", {**SAME_NAMES, "count.py": program.replace(ADDRESS, cluster.bootstrap_servers)})
        commands = blocks("spark.md", "sh")[1]
        installed.run("sh", "-ec", commands, cwd=job, ODRADEK_BOOTSTRAP_SERVERS=cluster.bootstrap_servers)
        shown = installed.run(installed.python, "count.py", cwd=job, JDK_JAVA_OPTIONS="-XX:TieredStopAtLevel=1")
    *table, owner = shown.splitlines()
    assert sum(int(row.split("|")[2]) for row in table if row.startswith("|") and "count" not in row) == 1000
    assert owner == "['user']"


def test_the_fixtures_under_xdist_beside_modules_of_the_same_names(installed, tmp_path):
    tests = (
        "import broker, log, pytest\n"
        "from confluent_kafka import Producer\n"
        "@pytest.mark.parametrize('number', range(2))\n"
        "def test_orders(kafka, kafka_topic, number):\n"
        "    assert broker.OWNER == log.OWNER == 'user'\n"
        "    producer = Producer(kafka.client_config)\n"
        "    producer.produce(kafka_topic, 'an order')\n"
        "    assert producer.flush(60) == 0\n"
    )
    project = write(tmp_path, {**SAME_NAMES, "test_orders.py": tests})
    shown = installed.run(installed.python, "-m", "pytest", "-q", "-n", "2", cwd=project, PYTHONPATH=str(project))
    assert shown.splitlines()[-1].startswith("2 passed in "), "without warnings"


def test_the_zip_for_spark_beside_modules_of_the_same_names(installed, environment, tmp_path):
    job = write(tmp_path / "job", SAME_NAMES)
    installed.run("odradek", "spark", "package", cwd=job)
    archive = job / "odradek-spark.zip"
    program = "import log, odradek.log as ours, pyspark_odradek as f\n"
    program += "print(log.OWNER, ours.__file__, f.DefaultSource.__name__)"
    shown = environment.evaluate(program, cwd=job, PYTHONPATH=str(archive))
    assert shown == f"user {archive}/odradek/log/__init__.py OdradekDataSource"
    # On a driver that has Odradek installed as well, the zip hides nothing.
    assert installed.evaluate("from odradek import Cluster; print(Cluster().brokers)", PYTHONPATH=str(archive)) == "1"
