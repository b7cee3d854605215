"""Build hook: compiles the C record walk if that is possible, and otherwise leaves the wheel pure Python.

It also adds the `regex` extra to the dependencies where that has wheels: no environment marker can exclude musl.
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
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from packaging.tags import platform_tags

SOURCE = "log/records/scan/walk.c"
MODULE = "log/records/scan/walk.abi3.so"
_RE2_PLATFORMS = r"(manylinux_2_28|macosx_13_0)_(x86_64|aarch64|arm64)"
_NO_LINKS = (
    "An editable install of Odradek needs a clone with symbolic links, and this copy has none. "
    "Install it without --editable, or clone it with `git clone -c core.symlinks=true`."
)


def compile_walk(source: Path, target: Path) -> str | None:
    """Compiles with `CC` and `CFLAGS` of the environment. Returns the reason if there is no module."""
    if sys.implementation.name != "cpython" or os.name != "posix" or sysconfig.get_config_var("Py_GIL_DISABLED"):
        return "this interpreter cannot load it"
    command = shlex.split(os.environ.get("CC", "")) or [next(filter(shutil.which, ("cc", "gcc", "clang")), "cc")]
    command += ["-O2", "-shared", "-fPIC", "-Werror=implicit-function-declaration"]
    command += [f"-I{sysconfig.get_path(name)}" for name in ("include", "platinclude")]
    if sys.platform == "darwin":
        command += ["-undefined", "dynamic_lookup"]
    command += [*shlex.split(os.environ.get("CFLAGS", "")), source.name, "-o", str(target)]
    try:
        # A relative source path keeps the build directory out of the module.
        done = subprocess.run(command, cwd=source.parent, capture_output=True, text=True, errors="replace", check=False)
    except OSError as error:
        return str(error)
    return f"{command[0]} exited with {done.returncode}\n{done.stderr}" if done.returncode else None


def has_re2_wheel(platforms: Iterable[str], *, is_free_threaded: bool) -> bool:
    """By the tags that this machine accepts, which include those of all earlier systems."""
    return not is_free_threaded and any(re.fullmatch(_RE2_PLATFORMS, each) for each in platforms)


class WalkHook(BuildHookInterface):  # type: ignore[type-arg]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "editable" and not Path(self.root, ".editable", "odradek", "log").is_dir():
            self.app.abort(_NO_LINKS)
        if has_re2_wheel(platform_tags(), is_free_threaded=bool(sysconfig.get_config_var("Py_GIL_DISABLED"))):
            build_data["dependencies"] += self.metadata.core.optional_dependencies["regex"]
        self._scratch = tempfile.TemporaryDirectory()
        built = Path(self._scratch.name, Path(MODULE).name)
        in_checkout = Path(self.root, MODULE)
        if version == "editable":
            # Overwriting the file would crash the processes that have it loaded.
            in_checkout.unlink(missing_ok=True)
        failure = compile_walk(Path(self.root, SOURCE), built)
        if failure is not None:
            self.app.display_warning(f"Odradek is built without its C module and will be slower: {failure}")
        elif version == "editable":
            shutil.copy(built, in_checkout)
        else:
            # A manylinux or musllinux tag would promise more than a local build can.
            platform = next(tag for tag in platform_tags() if not tag.startswith(("manylinux", "musllinux")))
            build_data["tag"] = f"cp311-abi3-{platform}"
            build_data["pure_python"] = False
            build_data["force_include"][str(built)] = f"odradek/{MODULE}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._scratch.cleanup()
