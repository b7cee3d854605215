"""Fills an image's virtual environment, whose Python runs it.

`install.py libraries EXTRAS...` needs only pyproject.toml, so its layer survives changes to the code.
`install.py odradek` builds the sources, and fails unless their loops are compiled. Both use the wheelhouse only if
PIP_ARGS has `--no-index`.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import tomllib
from pathlib import Path
from zipfile import ZipFile

SOURCES = Path("/src")
WHEELHOUSE = Path("/wheelhouse")
_CODE = (".py", ".pxd", ".js", ".css", ".html")
_CHECK = "import sys; from odradek.platform.compiled import slower_notice; sys.exit(slower_notice())"


def libraries(sources: Path, extras: str) -> list[str]:
    """The requirements of Odradek with these extras, which may be written as `a,b [c]`."""
    declared = tomllib.loads((sources / "pyproject.toml").read_text("utf-8"))
    required = declared["tool"]["hatch"]["metadata"]["hooks"]["custom"]["dependencies"]
    known, names = declared["project"]["optional-dependencies"], re.findall(r"[\w-]+", extras)
    if unknown := [name for name in names if name not in known]:
        sys.exit(f"EXTRAS: there is no extra {unknown[0]}; choose from {', '.join(known)}")
    return [*required, *(each for name in names for each in known[name])]


def prebuilt_wheel(sources: Path, wheelhouse: Path) -> Path | None:
    """Odradek's wheel, which spares an offline build the compiler. Exits if it was built from other sources."""
    wheels = sorted(wheelhouse.glob("odradek-*.whl"))
    for wheel in wheels:
        with ZipFile(wheel) as archive:
            for name in (each for each in archive.namelist() if each.endswith(_CODE)):
                paths = (sources / name, sources / name.removeprefix("odradek/"))
                source = next(filter(Path.is_file, paths), None)
                if source is None or source.read_bytes().splitlines() != archive.read(name).splitlines():
                    sys.exit(f"{name} has changed since {wheel.name} was built: run `make wheelhouse`")
    return next(iter(wheels), None)


def fetch_compiler() -> None:
    """It stays in the build's stage. If apt has none to give, the build asks pip for ziglang."""
    missing = [] if shutil.which("cc") else ["gcc", "libc6-dev"]
    missing += [] if Path(sysconfig.get_path("include"), "Python.h").exists() else ["python3-dev"]
    if missing and shutil.which("apt-get") and subprocess.call(["apt-get", "update"]) == 0:
        subprocess.call(["apt-get", "install", "--yes", "--no-install-recommends", *missing])


def main(step: str, *extras: str) -> int:
    options = shlex.split(os.environ.get("PIP_ARGS", ""))
    is_offline = "--no-index" in options
    pip = [sys.executable, "-m", "pip", "install", "--no-cache-dir", "--disable-pip-version-check", *options]
    pip += [f"--find-links={WHEELHOUSE}"] if is_offline else []
    if step == "libraries":
        if not is_offline:
            fetch_compiler()
        return subprocess.call([*pip, *libraries(SOURCES, " ".join(extras))])
    check = [sys.executable, "-P", "-c", _CHECK]
    if is_offline and (wheel := prebuilt_wheel(SOURCES, WHEELHOUSE)):
        # The wheel may be tagged for the platform of the host, so it gets a name that pip accepts everywhere.
        package = Path(tempfile.mkdtemp(), f"odradek-{wheel.name.split('-')[1]}-py3-none-any.whl")
        shutil.copy(wheel, package)
        if status := subprocess.call([*pip, str(package)]):
            return status
        if subprocess.call(check) == 0:
            return 0
        fetch_compiler()
        pip += ["--force-reinstall", "--no-deps"]
    return subprocess.call([*pip, str(SOURCES)]) or subprocess.call(check)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
