"""What Spark's processes are given: the zip for ``--py-files``, with the packages that executors need and nothing else,
and a script that is their Python and takes PySpark from where it is installed.

Spark puts its zip of PySpark first on their path, and nothing that is compiled from a zip is kept: each process that
it starts for a step of planning, and the parent of its workers, spends 0.5 s of CPU on imports. From the folder it is
0.1 s.
"""

from __future__ import annotations

import atexit
import functools
import importlib.resources
import os
import shlex
import shutil
import tempfile
import zipfile
from pathlib import Path

from odradek.platform.compiled import MANIFEST, installed_sources, loadable_libraries, manifest_of

PACKAGES = (
    "client",
    "cluster_file",
    "copying",
    "frames",
    "log",
    "network",
    "platform",
    "reporting",
    "schemas",
    "spark_jobs",
    "timer",
)
MODULES = ("pyspark_odradek.py", "pyspark_odradek_segments.py")
LIBRARIES = ("webencodings",)
"""Small libraries in pure Python, which the zip carries so that executors need not install them."""
_FUTURE = b"from __future__ import annotations\n"
# No installer has checked the zip's Python.
_CHECK_PYTHON = b"""
import sys

if sys.version_info < (3, 11):
    raise ImportError(
        "Odradek needs Python 3.11 or newer, and %s is %d.%d. Install a newer one on the driver and every executor, "
        "and set PYSPARK_PYTHON to its path" % (sys.executable, *sys.version_info[:2])
    )
"""
# The zip precedes an installed Odradek on the driver's path, and must not hide the modules that it lacks.
_EPILOGUE = b"""
__path__ = __import__("pkgutil").extend_path(__path__, __name__)
"""
_LEFT_OUT = (".pyc", ".pxd", ".so")
# The same content gives the same zip.
_DATE = (1980, 1, 1, 0, 0, 0)
# Spark's two zips go from the path, on which Spark may put them twice; what users have put there stays.
_SCRIPT = """#!/bin/sh
set -f
IFS=:
kept=
for place in $PYTHONPATH; do
    case $place in
        */pyspark.zip | */py4j-*-src.zip) ;;
        *) kept=$kept${{kept:+:}}$place ;;
    esac
done
unset IFS
PYTHONPATH=$kept
export PYTHONPATH
exec {python} "$@"
"""


def build_zip(target: Path) -> int:
    """Write the zip and return how many files are in it."""
    package = Path(__file__).absolute().parents[2]
    paths = [path for name in PACKAGES for path in (package / name).rglob("*") if path.is_file()]
    paths = [path for path in paths if path.suffix not in _LEFT_OUT and "__pycache__" not in path.parts]
    paths += [package.parent / name for name in MODULES]
    files = {str(path.relative_to(package.parent)): path.read_bytes() for path in paths}
    # Even without the compiled loops, the manifest lets an executor use those of an installation with the same sources.
    manifest = manifest_of(installed_sources())
    files[f"odradek/platform/{MANIFEST}"] = manifest.encode()
    for name in loadable_libraries(manifest):
        if (loops := package / "platform" / name).exists():
            files[f"odradek/platform/{name}"] = loops.read_bytes()
    for library in LIBRARIES:
        modules = (each for each in importlib.resources.files(library).iterdir() if each.name.endswith(".py"))
        files |= {f"{library}/{each.name}": each.read_bytes() for each in modules}
    first = (package / "__init__.py").read_bytes().replace(b"\r\n", b"\n")
    files["odradek/__init__.py"] = first.replace(_FUTURE, _FUTURE + _CHECK_PYTHON, 1) + _EPILOGUE
    target.parent.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in sorted(files.items()):
            archive.writestr(zipfile.ZipInfo(name, _DATE), content, zipfile.ZIP_DEFLATED)
    return len(files)


def write_script(script: Path, python: str) -> None:
    """Make the script; `python` is what it runs, which must have Spark's own version of PySpark. Raises OSError."""
    script.write_text(_SCRIPT.format(python=shlex.quote(python)))
    script.chmod(0o755)


@functools.cache
def python_with_folder(python: str) -> str:
    """The path of a script for as long as this process lives; `python` itself where temporary files are not run."""
    directory = Path(tempfile.mkdtemp(prefix="odradek-python-"))
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    script = directory / "python"
    write_script(script, python)
    # False on a file system that is mounted with noexec, too.
    return str(script) if os.access(script, os.X_OK) else python
