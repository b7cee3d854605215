"""The zip for executors. tests/installation uses it beside a user's modules."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from odradek.spark_jobs.workers.package import build_zip
from tests.support.house import product
from tests.support.loops import require_library

LOOPS = """
import sys
sys.path[:0] = sys.argv[1:]
from odradek.client import java_hash
from odradek.log.records import core
from odradek.platform.compiled import slower_notice
assert core.Reader(b"\\x04").number(32) == 2
print(core.__file__, slower_notice(), sep="\\n")
"""


def test_the_zip_is_enough_to_read(tmp_path: Path) -> None:
    target = tmp_path / "odradek.zip"
    assert build_zip(target) > 50
    code = (
        f"import sys; sys.path.insert(0, {str(target)!r})\n"
        "import pyspark_odradek\n"
        "from odradek.spark_jobs import lag, schemas, segments\n"
        "from odradek.spark_jobs.connector.reading import stream\n"
        "from odradek.spark_jobs.connector.writing import sink\n"
        "from odradek.spark_jobs.jobs import archive\n"
        "from odradek.spark_jobs.connector.remote import reading\n"
        "for name, module in list(sys.modules.items()):\n"
        "    if name.startswith('odradek') and not module.__file__.endswith('.so'): print(module.__file__)"
    )
    files = subprocess.check_output([sys.executable, "-P", "-c", code], cwd=tmp_path, text=True, timeout=120).split()
    assert len(files) > 50
    assert all(file.startswith(str(target)) for file in files)
    first = target.read_bytes()
    build_zip(target)
    assert target.read_bytes() == first


def test_the_zip_has_all_that_sparks_modules_import(tmp_path: Path) -> None:
    modules = product()
    needed = {name for name in modules if name.startswith("spark_jobs")}
    while more := {each for name in needed for each in modules[name].imports} - needed:
        needed |= more
    build_zip(tmp_path / "odradek.zip")
    with zipfile.ZipFile(tmp_path / "odradek.zip") as archive:
        zipped = {name.removeprefix("odradek/") for name in archive.namelist()}
    assert {modules[name].path.removeprefix("odradek/") for name in needed} - zipped == set()


@pytest.fixture(scope="module")
def archive(tmp_path_factory):
    require_library()
    build_zip(target := tmp_path_factory.mktemp("zip") / "odradek.zip")
    return target


def with_library(archive, target, change):
    """A copy of the zip, for which `change` maps the library's name and content to others."""
    with zipfile.ZipFile(archive) as whole, zipfile.ZipFile(target, "w") as copy:
        for name in whole.namelist():
            copy.writestr(*(change if name.endswith(".so") else lambda *same: same)(name, whole.read(name)))
    return target


def executor(tmp_path, *path, **variables):
    """Where a Python without Odradek takes the loops from, and what it would say. It must leave no file."""
    (temporary := tmp_path / "temporary").mkdir()
    libraries = os.path.dirname(os.path.dirname(pytest.__file__))
    command = [sys.executable, "-S", "-P", "-c", LOOPS, *path, libraries]
    said = subprocess.check_output(command, env={"TMPDIR": temporary, **variables}, text=True, timeout=120)
    assert list(temporary.iterdir()) == []
    return said.splitlines()


def test_an_executor_unpacks_the_library_for_itself(archive, tmp_path):
    file, notice = executor(tmp_path, archive)
    assert (Path(file).parents[1], Path(file).suffix, notice) == (tmp_path / "temporary", ".so", "None")


def test_the_switch_holds_in_the_zip(archive, tmp_path):
    file, notice = executor(tmp_path, archive, ODRADEK_NO_EXTENSIONS="1")
    assert file == f"{archive}/odradek/log/records/core.py"
    assert notice.endswith("ODRADEK_NO_EXTENSIONS is set")


def of_another_platform(name, content):
    return name.replace(os.uname().machine, "vax"), content


def of_a_newer_python(name, content):
    minor = sys.version_info.minor
    return name.replace(f"cpython3{minor}", f"cpython3{minor + 1}"), content


@pytest.mark.parametrize(
    "change", [of_another_platform, of_a_newer_python, lambda name, _: (name, b"not for this C library")]
)
def test_another_platform_runs_the_sources(archive, tmp_path, change):
    foreign = with_library(archive, tmp_path / "foreign.zip", change)
    file, notice = executor(tmp_path, foreign)
    assert file == f"{foreign}/odradek/log/records/core.py"
    assert "install Odradek here" in notice


@pytest.mark.parametrize("is_same", [True, False])
def test_an_installed_library_is_preferred_if_it_has_the_same_sources(archive, tmp_path, is_same):
    shutil.unpack_archive(archive, installed := tmp_path / "installed")
    [library] = installed.rglob("*.so")
    if not is_same:
        library.rename(library.with_name(library.name.replace("loops-", "loops-0")))
    file, notice = executor(tmp_path, archive, installed)
    assert (file == str(library), notice) == (is_same, "None")
