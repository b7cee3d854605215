"""What the wheel and the source distribution contain."""

import zipfile

from tests.installation.environments import build
from tests.support.fetched import extract
from tests.support.house import FOLDERS
from tests.support.paths import ROOT


def contents(wheel):
    with zipfile.ZipFile(wheel) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def test_every_file_of_the_packages_is_installed_below_odradek(wheel):
    folders = {ROOT / name: name for name in FOLDERS}
    folders |= {path: path.name for path in (ROOT / "odradek").iterdir() if not path.is_symlink()}
    expected = {
        f"odradek/{name}/{path.relative_to(folder)}"
        for folder, name in folders.items()
        for path in folder.rglob("*")
        if path.is_file() and "__pycache__" not in path.parts
    }
    assert "odradek/cli/main.py" in expected
    assert "odradek/broker/console/static/index.html" in expected
    found = {name for name in contents(wheel) if name.count("/") > 1 and name.startswith("odradek/")}
    # What is compiled depends on a compiler; test_compiled.py covers it.
    assert {name for name in found ^ expected if not name.endswith((".so", "/loops.txt"))} == set()
    assert "odradek/py.typed" in contents(wheel)


def test_the_source_distribution_gives_the_same_wheel(wheel, sdist, tmp_path):
    """It has no symbolic links, like a checkout on Windows."""
    extract(sdist, tmp_path / "source")
    [source] = (tmp_path / "source").iterdir()
    assert not any(path.is_symlink() for path in source.rglob("*"))
    assert contents(build(tmp_path / "wheel", "wheel", source)) == contents(wheel)
