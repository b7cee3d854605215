"""Installations with the loops compiled, and without."""

import shutil
import sys
import zipfile

import pytest

from hatch_build import loop_sources
from tests.installation.environments import build
from tests.support.fetched import extract
from tests.support.loops import require_compiler

FORM = """
from odradek.log.records import core
from odradek.platform.compiled import is_compiled
print(is_compiled(), core.__file__.rpartition(".")[2], core.Reader(b"\\x04").number(32))
"""
COMPILED, INTERPRETED = "True so 2", "False py 2"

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
def unpacked(sdist, tmp_path_factory):
    extract(sdist, directory := tmp_path_factory.mktemp("source"))
    [source] = directory.iterdir()
    return source


def test_the_source_distribution_has_the_types_and_nothing_compiled(unpacked):
    assert {path.name for path in unpacked.rglob("*.pxd")} == {
        name.rpartition("/")[2] for name in loop_sources() if name.endswith(".pxd")
    }
    assert [*unpacked.rglob("*.so"), *unpacked.rglob("loops.txt")] == []


def test_with_a_compiler_the_wheel_is_compiled(wheel, environment):
    require_compiler()
    assert f"-cp3{sys.version_info.minor}-abi3-" in wheel.name
    environment.install(wheel)
    assert environment.evaluate(FORM) == COMPILED
    assert environment.evaluate(FORM, ODRADEK_NO_EXTENSIONS="1") == INTERPRETED
    log = environment.evaluate(BROKER_LOG)
    assert "is running in cluster" in log
    assert "uncompiled" not in log


@pytest.mark.parametrize(
    "variables",
    [{"CC": "/no/such/compiler"}, {"CC": "cc -nostdinc"}, {"CFLAGS": "--no-such-option"}],
    ids=["no compiler", "no headers", "the compiler fails"],
)
def test_otherwise_the_wheel_is_pure(variables, tmp_path, monkeypatch):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    wheel = build(tmp_path, "wheel")
    assert wheel.name.endswith("-py3-none-any.whl")
    with zipfile.ZipFile(wheel) as archive:
        assert [name for name in archive.namelist() if name.endswith((".so", "loops.txt"))] == []


def test_a_build_without_cython_succeeds_and_its_broker_logs_one_line(unpacked, environment):
    (environment.directory / "libraries" / "Cython").unlink()
    environment.install(unpacked)
    assert environment.evaluate(FORM) == INTERPRETED
    [line] = [line for line in environment.evaluate(BROKER_LOG).splitlines() if "uncompiled" in line]
    assert "--force-reinstall" in line


def test_an_editable_install_builds_in_place_and_uses_no_stale_library(clone, environment, tmp_path):
    require_compiler()
    source = shutil.copytree(clone, tmp_path / "checkout", symlinks=True)
    environment.install("--editable", source)
    assert environment.evaluate(FORM) == COMPILED
    with (source / "log/records/core.py").open("a") as file:
        file.write("EDITED = True\n")
    assert environment.evaluate(FORM) == INTERPRETED
    environment.run(environment.python, source / "hatch_build.py")
    assert environment.evaluate(f"{FORM}assert core.EDITED") == COMPILED
    assert list(source.rglob("*.c")) == []
