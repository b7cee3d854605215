"""A copy of examples/orders works outside the checkout, with the built wheel."""

import re
import shutil
import subprocess

import pytest

from odradek import Cluster
from tests.cluster.test_python_api import processes_of
from tests.installation.environments import Environment
from tests.support.paths import ROOT
from tests.support.polling import eventually

PYTEST = ("-m", "pytest", "--disable-plugin-autoload", "-p", "odradek")


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    ignored = shutil.ignore_patterns(".*", "data")
    return shutil.copytree(ROOT / "examples" / "orders", tmp_path_factory.mktemp("copy") / "orders", ignore=ignored)


@pytest.fixture(scope="module")
def user(wheel, folder, tmp_path_factory):
    made = Environment(tmp_path_factory.mktemp("example"))
    made.install(wheel, "--editable", folder)
    return made


@pytest.fixture
def python(user, folder, tmp_path):
    return lambda *arguments: user.run(user.python, *arguments, cwd=folder, TMPDIR=str(tmp_path))


@pytest.fixture
def failure(user, folder):
    def failure(*arguments, **variables):
        environment = user.variables(**variables)
        done = subprocess.run([user.python, *arguments], cwd=folder, env=environment, capture_output=True, text=True)
        assert done.returncode == 1
        return done

    return failure


def without_times(output):
    return re.sub(r"^ *\d+ s  |(?<=broker )\d", "", output, flags=re.MULTILINE).strip()


def manuals_output():
    return without_times(re.search(r"```text\n(.*?)```", (ROOT / "docs/spark/README.md").read_text(), re.DOTALL)[1])


def test_the_plain_test_passes(python):
    assert "1 passed" in python(*PYTEST, "tests/test_service.py::test_bad_orders_become_dead_letters")


def test_without_java_nothing_starts(failure, tmp_path):
    done = failure("-m", "orders", JAVA_HOME="", PATH=str(tmp_path))
    assert done.stdout == ""
    assert done.stderr.startswith("Spark needs Java 17, but `java` is missing.")


def test_its_tests_pass_under_chaos(python):
    assert "4 passed" in python(*PYTEST, "--kafka-chaos=1")


def test_the_command_prints_what_the_manual_shows_and_leaves_nothing_running(python, tmp_path):
    assert without_times(python("-m", "orders")) == manuals_output()
    eventually(lambda: not processes_of(tmp_path))


def test_the_command_uses_a_running_cluster(python):
    with Cluster(brokers=3) as cluster:
        shown = python("-m", "orders", cluster.bootstrap_servers)
    assert shown.endswith(manuals_output().partition("\n\n")[2])


@pytest.mark.parametrize("rows", [[], [("12:00", "CZ", 6)], [("12:00", "CZ", 5)] * 2], ids=["lost", "wrong", "twice"])
def test_other_totals_are_a_failure(failure, rows):
    done = failure("-c", f"from orders.__main__ import compare; compare(sent=[('12:00', 'CZ', 5)], topic={rows})")
    assert done.stderr.strip() == "The totals differ."
