"""The plugin works on the oldest pytest that the manual promises, with a pluggy of that time."""

import re
import subprocess
from xml.etree import ElementTree

import pytest

from tests.installation.environments import Environment, write
from tests.installation.test_chaos import BUG, DUPLICATES, ENDINGS, HEAD
from tests.site.test_start import START, blocks

LOWEST = re.search(r"pytest (\d+\.\d+) or later", (START / "pytest.md").read_text())[1]


@pytest.fixture(scope="module")
def old(wheel, tmp_path_factory):
    made = Environment(tmp_path_factory.mktemp("lowest-pytest"))
    made.install(wheel)
    made.pip("install", "--no-deps", "--ignore-installed", f"pytest=={LOWEST}.0", "pluggy==1.0.0")
    return made


@pytest.fixture
def run(old, tmp_path):
    def run(command, source, status):
        write(tmp_path, {"test_it.py": source})
        # The other plugins of the test environment need a newer pytest.
        variables = old.variables(PYTEST_DISABLE_PLUGIN_AUTOLOAD="1", PYTEST_ADDOPTS="-p odradek")
        words = [old.python, "-m", *command.split()]
        done = subprocess.run(words, cwd=tmp_path, env=variables, capture_output=True, text=True, timeout=240)
        assert done.returncode == status, done.stdout + done.stderr
        assert f"pytest-{LOWEST}.0, pluggy-1.0.0" in done.stdout
        return done.stdout

    return run


def test_the_fixtures_of_the_manual(run):
    unfired = '\ndef test_unfired(kafka):\n    kafka.inject("Produce", topic="unused", disconnect=True)\n'
    shown = run("pytest", blocks("pytest.md", "python")[0] + unfired, 1)
    assert re.findall(r"^(?:FAILED|ERROR) test_it.py::(\w+)", shown, re.MULTILINE) == ["test_unfired"]
    assert "never fired" in shown


def test_chaos_explains_a_failure_and_reports_each_seed(run, tmp_path):
    source = (
        f"{HEAD}{BUG}\ndef test_sound(kafka, kafka_topic):\n    assert copies(kafka.bootstrap_servers, kafka_topic)\n"
    )
    shown = run(f"{DUPLICATES} --kafka-chaos=1-2 --kafka-chaos-explain --junitxml=junit.xml", source, 1)
    assert "This fault alone makes the test fail" in shown
    names = [each.get("name") for each in ElementTree.parse(tmp_path / "junit.xml").iter("testcase")]
    assert names == ["test_bug", "test_sound", "test_sound[seed=2]"]


def test_an_interrupt_keeps_the_failures_of_a_further_seed(run):
    assert "2 failed, 6 passed" in run(f"{DUPLICATES} --kafka-chaos=1-2", HEAD + ENDINGS, 2)
