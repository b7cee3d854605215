"""The choice between the two forms of the loops, and what a build asks for. tests/installation builds them."""

import os
import shutil
import subprocess
import sys
import tarfile
from unittest import mock

import pytest

import hatch_build
from odradek.log.records import core
from odradek.platform import compiled
from tests.support.house import FOLDERS
from tests.support.loops import interpreted, require_compiler, require_library
from tests.support.paths import ROOT

GLIBC, COMPILED = "manylinux_2_28_x86_64", "odradek/platform/compiled.py"
FORMS = """
import importlib
from odradek.platform.compiled import FINDER, is_compiled
{before}
files = [importlib.import_module(name).__file__ for name in ("odradek.log.records.core", "odradek.client.java_hash")]
print(*{{file.rpartition(".")[2] for file in files}}, FINDER.obstacle)
"""


@pytest.fixture
def checkout(tmp_path):
    """Of the lower layers, and of the loops in the others."""
    require_library()
    for name in ("log", "network", "timer", "odradek/platform", "odradek/client"):
        shutil.copytree(ROOT / name, tmp_path / name, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(ROOT / "odradek/__init__.py", tmp_path / "odradek")
    for name in FOLDERS:
        (tmp_path / name).mkdir(exist_ok=True)
        (tmp_path / "odradek" / name).symlink_to(f"../{name}")
    for name, content in hatch_build.loop_sources().items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)
    return tmp_path


def forms(checkout, before="", **variables):
    command = [sys.executable, "-c", FORMS.format(before=before)]
    return subprocess.check_output(command, cwd=checkout, env=variables, text=True, timeout=120).strip()


def test_every_loop_of_this_process_is_compiled():
    require_library()
    assert compiled.FINDER.modules == set(compiled.manifest_of(hatch_build.loop_sources()).split()[1:])
    assert (core.__file__[-3:], interpreted(core).__file__[-3:]) == (".so", ".py")
    assert sys.modules[core.__name__] is core


@pytest.mark.parametrize(("value", "found"), [("1", "py ODRADEK_NO_EXTENSIONS is set"), ("0", "so None")])
def test_the_switch(checkout, value, found):
    assert forms(checkout, ODRADEK_NO_EXTENSIONS=value) == found


@pytest.mark.parametrize("name", ["log/records/core.py", "log/records/core.pxd", "timer/clock.pxd"])
def test_after_a_change_of_one_loop_all_run_from_their_sources(checkout, name):
    with (checkout / name).open("a") as file:
        file.write("# changed\n")
    assert forms(checkout).startswith("py their sources have changed")


def test_a_damaged_library_is_not_used(checkout):
    [library] = checkout.glob("odradek/platform/*.so")
    library.write_bytes(b"damaged")
    assert forms(checkout).startswith("py no library of theirs loads")


@pytest.mark.parametrize(("later", "found"), [(-1, "py no library of theirs loads"), (0, "so None"), (2, "so None")])
def test_a_library_is_loaded_by_the_python_that_built_it_and_by_newer_ones(checkout, later, found):
    before = "import sys, odradek.platform.compiled as compiled\n"
    before += f"compiled._MINOR = sys.version_info.minor + {later}"
    assert forms(checkout, before).startswith(found)


def test_a_wheel_is_tagged_by_the_python_that_builds_it(monkeypatch):
    monkeypatch.setattr(hatch_build, "build_loops", mock.Mock(return_value=[]))
    monkeypatch.setattr(hatch_build, "interpreter_version", lambda: "312", raising=False)
    hook, data = mock.MagicMock(), {"force_include": {}}
    hatch_build.LoopsHook.initialize(hook, "standard", data)
    hatch_build.LoopsHook.finalize(hook, "standard", data, "")
    assert data["tag"].startswith("cp312-abi3-")


def requires_re2(source, folder, platform):
    """Asks only for the metadata, as uv does, whereas pip builds the wheel first."""
    folder.mkdir(exist_ok=True)
    program = f"import packaging.tags as tags; tags.platform_tags = lambda: [{platform!r}]\n"
    program += f"import hatchling.build as b; b.prepare_metadata_for_build_wheel({str(folder)!r})"
    subprocess.run([sys.executable, "-P", "-c", program], cwd=source, check=True, timeout=120)
    [metadata] = folder.glob("*/METADATA")
    lines = [line for line in metadata.read_text().splitlines() if line.startswith("Requires-Dist")]
    assert any("pyspark" in line for line in lines)
    required = [line for line in lines if "extra ==" not in line]
    assert any("kazoo" in line for line in required)
    return any("google-re2" in line for line in required)


def test_an_installer_that_asks_only_for_the_metadata_learns_of_re2(tmp_path):
    assert requires_re2(ROOT, tmp_path, GLIBC) is not hatch_build._IS_FREE_THREADED


def test_a_source_distribution_leaves_re2_to_the_machine_that_installs_it(tmp_path):
    tree = tmp_path / "tree"
    for name in ("pyproject.toml", "README.md", "LICENSE", "hatch_build.py", "network/version.py", COMPILED):
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tree / name)
    program = f"import hatchling.build as b; b.build_sdist({str(tmp_path)!r})"
    subprocess.run([sys.executable, "-P", "-c", program], cwd=tree, check=True, timeout=120)
    with tarfile.open(next(tmp_path.glob("*.tar.gz"))) as archive:
        declared = archive.extractfile(next(each for each in archive if each.name.endswith("PKG-INFO"))).read()
    (tree / "PKG-INFO").write_bytes(declared)
    assert not requires_re2(tree, tmp_path / "musl", "musllinux_1_2_x86_64")
    assert requires_re2(tree, tmp_path / "glibc", GLIBC) is not hatch_build._IS_FREE_THREADED
    assert b"\nDynamic: Requires-Dist\n" in declared  # or uv would not ask


def test_a_process_keeps_its_form_when_a_build_removes_the_library(checkout):
    [library] = checkout.glob("odradek/platform/*.so")
    assert forms(checkout, f"assert is_compiled(); import os; os.remove({str(library)!r})") == "so None"


@pytest.mark.parametrize(("platform", "is_said"), [("linux", True), ("darwin", True), ("win32", False)])
def test_only_windows_does_not_say_that_it_is_slower(monkeypatch, platform, is_said):
    monkeypatch.setitem(vars(compiled.FINDER), "obstacle", "it is so")
    monkeypatch.setattr(sys, "platform", platform)
    notice = compiled.slower_notice()
    monkeypatch.undo()
    assert bool(notice) == is_said


class TestTools:
    LINUX = ("manylinux_2_17_x86_64", "linux_x86_64")

    @pytest.fixture(autouse=True)
    def _no_choice(self, monkeypatch):
        require_compiler()
        monkeypatch.delenv("CC", raising=False)

    @pytest.fixture
    def no_compiler(self, monkeypatch, tmp_path):
        monkeypatch.setenv("PATH", str(tmp_path))

    def test_with_a_compiler_only_cython_is_asked_for(self):
        assert hatch_build.tools(self.LINUX) == [hatch_build.CYTHON]

    @pytest.mark.parametrize("platform", [LINUX[0], "musllinux_1_1_aarch64", "macosx_13_0_arm64"])
    def test_without_one_ziglang_is_too(self, no_compiler, platform):
        assert hatch_build.tools([platform]) == [hatch_build.CYTHON, hatch_build.ZIG]

    def test_a_compiler_that_does_not_work_is_none(self, no_compiler, tmp_path):
        (tmp_path / "cc").symlink_to(shutil.which("false", path=os.defpath))
        assert hatch_build.ZIG in hatch_build.tools(self.LINUX)

    @pytest.mark.parametrize("platform", ["freebsd_14_amd64", "macosx_12_0_x86_64", "manylinux_2_36_loongarch64"])
    def test_nothing_is_asked_for_where_ziglang_has_no_wheel(self, no_compiler, platform):
        assert hatch_build.tools([platform]) == []

    def test_nor_if_the_compiler_is_chosen(self, monkeypatch):
        monkeypatch.setenv("CC", "false")
        assert hatch_build.tools(self.LINUX) == []

    def test_nor_without_pythons_headers(self, no_compiler, monkeypatch, tmp_path):
        monkeypatch.setattr("sysconfig.get_path", lambda _: str(tmp_path))
        assert hatch_build.tools(self.LINUX) == []

    def test_nor_without_the_gil(self, no_compiler, monkeypatch):
        monkeypatch.setattr(hatch_build, "_IS_FREE_THREADED", True)
        assert hatch_build.tools(self.LINUX) == []


def test_a_build_that_may_not_write_its_library_succeeds_without_it(monkeypatch):
    monkeypatch.setattr(hatch_build, "build_loops", mock.Mock(side_effect=PermissionError(13, "Permission denied")))
    hook, data = mock.MagicMock(), {}
    hatch_build.LoopsHook.initialize(hook, "standard", data)
    hatch_build.LoopsHook.finalize(hook, "standard", data, "")
    assert "Permission denied" in hook.app.display_warning.call_args.args[0]
    assert "tag" not in data
