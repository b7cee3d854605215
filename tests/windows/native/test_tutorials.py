"""The programs and tests of the manual's first pages, which are read from the clone that has this folder."""

import os
import re
import sys
from pathlib import Path

import pytest
from support import eventually, python, run

START = Path(__file__).parents[3] / "docs" / "start"


def blocks(page):
    return re.findall(r"```python\n(.*?)```", (START / page).read_text(encoding="utf-8"), re.DOTALL)


def run_pytest(directory, tests, *options):
    (directory / "test_it.py").write_text(tests, encoding="utf-8")
    return run(sys.executable, "-m", "pytest", *options, directory=directory)[0].decode()


@pytest.fixture(autouse=True)
def no_cluster_is_left(temporary):
    yield
    eventually(lambda: not any(name.startswith("odradek") for name in os.listdir(temporary)))


def test_installation():
    assert python(*blocks("install.md")) == "b'hello'"


def test_python():
    assert python(*blocks("python.md")) == "Read 9 orders after a broker failure"


def test_pytest_with_xdist(tmp_path):
    assert "5 passed" in run_pytest(tmp_path, "".join(blocks("pytest.md")), "-n2")


def test_asyncio(tmp_path):
    assert "2 passed" in run_pytest(tmp_path, *blocks("asyncio.md"))


def test_faults(tmp_path):
    application, tests = blocks("faults.md")
    (tmp_path / "shop.py").write_text(application, encoding="utf-8")
    assert "9 passed" in run_pytest(tmp_path, tests, "-k", "not test_10")  # that one needs the schema registry


def test_switching(tmp_path):
    containers, _, _, unit = blocks("switching.md")
    assert "2 passed" in run_pytest(tmp_path, containers + unit, "-k", "not redpanda")
