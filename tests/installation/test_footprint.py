"""However it is installed, Odradek adds three names to an environment, and runs no code when Python starts."""

import shutil
import subprocess

import pytest

from tests.installation.environments import write
from tests.support.paths import ROOT
from tests.support.prerequisites import require
from tests.support.releases import PORTIONS_RELEASE, source_of

pytestmark = pytest.mark.system

NAMES = {"odradek", "pyspark_odradek", "pyspark_odradek_segments"}
OF_THE_CLONE = {path.stem for path in ROOT.iterdir() if path.stem.isidentifier()}
# Also a folder without `__init__.py` can be imported, which `iter_modules` does not report.
IMPORTABLE = f"""
import importlib.util, pkgutil
names = {{each.name for each in pkgutil.iter_modules()}} | {OF_THE_CLONE!r}
print(*filter(importlib.util.find_spec, names))
"""
AT_THE_START = "import sys; print(*sys.modules, *(type(each).__name__ for each in sys.meta_path), len(sys.meta_path))"
OPTIONAL_IMPORT = """
import odradek.log
try:
    import log
except ImportError:
    import logging as log
print(log.__name__)
"""


class Footprint:
    """Compares an environment with what it was when this was made."""

    def __init__(self, environment):
        self._environment = environment
        self._names, self._start = self._importable(), environment.evaluate(AT_THE_START)

    def _importable(self):
        return set(self._environment.evaluate(IMPORTABLE).split())

    def check(self):
        environment = self._environment
        assert self._importable() - self._names == NAMES
        assert environment.evaluate(AT_THE_START) == self._start
        paths = [path for path in environment.site_packages.glob("*.pth") if "import " in path.read_text()]
        assert paths == []
        assert environment.evaluate(OPTIONAL_IMPORT) == "logging"


def git_clone(source, directory, *options):
    subprocess.run([require("git"), "clone", "--quiet", *options, source, directory], check=True, timeout=120)
    return directory


@pytest.mark.parametrize("form", ["wheel", "sdist", "git_url", "editable"])
def test_an_installation(request, environment, form):
    footprint = Footprint(environment)
    environment.install(request.getfixturevalue(form))
    footprint.check()


def test_an_upgrade_of_a_release_with_aliases(environment, wheel, tmp_path):
    footprint = Footprint(environment)
    environment.install(source_of(PORTIONS_RELEASE, tmp_path / "release"))
    assert environment.evaluate(OPTIONAL_IMPORT, PYTHONDONTWRITEBYTECODE="") == "odradek.log"
    environment.install("--upgrade", wheel)
    footprint.check()


def test_an_upgrade_of_the_clone_of_such_a_release(environment, clone, tmp_path):
    footprint, checkout = Footprint(environment), tmp_path / "checkout"
    environment.install("--editable", source_of(PORTIONS_RELEASE, checkout))
    assert environment.evaluate(OPTIONAL_IMPORT) == "odradek.log"
    shutil.rmtree(checkout)
    environment.install("--editable", git_clone(clone, checkout))
    footprint.check()


def test_edits_in_the_clone_take_effect(environment, clone, tmp_path):
    checkout = git_clone(clone, tmp_path / "checkout")
    environment.install("--editable", checkout)
    write(checkout, dict.fromkeys(("odradek/new.py", "log/new.py", "pyspark_odradek.py"), "print(__name__)"))
    modules = "odradek.new", "odradek.log.new", "pyspark_odradek"
    assert environment.evaluate(f"import {', '.join(modules)}") == "\n".join(modules)


def test_a_clone_without_symbolic_links_installs_unless_it_is_editable(environment, clone, tmp_path):
    footprint, checkout = Footprint(environment), git_clone(clone, tmp_path / "checkout", "-c", "core.symlinks=false")
    with pytest.raises(pytest.fail.Exception, match="Install it without --editable"):
        environment.install("--editable", checkout)
    environment.install(checkout)
    footprint.check()
