"""Installations with and without the C module."""

import shutil
import zipfile

import pytest

from tests.installation.environments import build
from tests.support.fetched import extract
from tests.support.native_walk import MODULE, require_compiler

WALK = """
from odradek.log.records.scan.summary import IS_NATIVE, summarize
print(IS_NATIVE, type(summarize).__name__, summarize(bytes.fromhex("0c000400010100"), 1, 0, 7))
"""
IN_C = "True builtin_function_or_method (2, 2, True, True)"
IN_PYTHON = "False function (2, 2, True, True)"

BROKER_LOG = """
from pathlib import Path
from odradek import Cluster
with Cluster(brokers=1, data_dir="cluster"):
    print(*(path.read_text() for path in Path("cluster").rglob("broker*.log")))
"""


@pytest.fixture(autouse=True)
def _default_settings(monkeypatch):
    monkeypatch.delenv("ODRADEK_NO_EXTENSIONS", raising=False)


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory):
    directory = tmp_path_factory.mktemp("sdist")
    extract(build(directory / "built", "sdist"), directory / "source")
    [source] = (directory / "source").iterdir()
    return source


def test_the_source_distribution_has_the_source_and_no_binary(unpacked):
    assert [path.name for path in unpacked.rglob("records/scan/walk.*")] == ["walk.c"]


def test_with_a_compiler_the_wheel_has_the_module(wheel, environment):
    require_compiler()
    assert "-cp311-abi3-" in wheel.name
    environment.install(wheel)
    assert environment.evaluate(WALK) == IN_C
    assert environment.evaluate(WALK, ODRADEK_NO_EXTENSIONS="1") == IN_PYTHON
    log = environment.evaluate(BROKER_LOG)
    assert "is running in cluster" in log
    assert "validated in Python" not in log


@pytest.mark.parametrize("compiler", ["/no/such/compiler", "cc -nostdinc"], ids=["no compiler", "no headers"])
def test_otherwise_the_wheel_is_pure(compiler, tmp_path, monkeypatch):
    monkeypatch.setenv("CC", compiler)
    wheel = build(tmp_path, "wheel")
    assert wheel.name.endswith("-py3-none-any.whl")
    with zipfile.ZipFile(wheel) as archive:
        assert MODULE not in archive.namelist()


def test_a_broker_without_the_module_logs_one_line(unpacked, environment, monkeypatch):
    monkeypatch.setenv("CC", "false")
    environment.install(unpacked)
    assert environment.evaluate(WALK) == IN_PYTHON
    [line] = [line for line in environment.evaluate(BROKER_LOG).splitlines() if "validated in Python" in line]
    assert "install a C compiler" in line


def test_an_editable_install_builds_in_place_and_keeps_no_stale_module(clone, environment, tmp_path, monkeypatch):
    require_compiler()
    source = shutil.copytree(clone, tmp_path / "checkout", symlinks=True)
    environment.install("--editable", source)
    assert environment.evaluate(WALK) == IN_C
    monkeypatch.setenv("CC", "false")
    environment.install("--editable", source)
    assert environment.evaluate(WALK) == IN_PYTHON
