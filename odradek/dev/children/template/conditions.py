"""What a fork would take over from the template's start, where a new program takes it from its parent now."""

from __future__ import annotations

import contextlib
import os
import site
import sys
from collections.abc import Mapping
from pathlib import Path

from odradek.dev.children.parent import uses_pipe

SWITCH = "ODRADEK_NO_TEMPLATE"
READ_AT_START = (
    *("PYTHON", "_PYTHON", "__PYVENV", "TMPDIR", "TZ", "LANG", "LC_", "LOCPATH"),  # by the interpreter
    *("LD_", "GLIBC_", "MALLOC_", "OPENSSL_", "SSL", "FAKETIME"),  # by C libraries
    *("COVERAGE_", "COV_CORE_", "SETUPTOOLS_"),  # by .pth files
    *("ODRADEK_NO_EXTENSIONS", "CRAMJAM_"),  # by imports
)
"""The beginnings of variables' names. A fork gets the current value of every other variable."""
_OF_STATUS = (b"Umask", b"Uid", b"Gid", b"Groups", b"Cap", b"NoNewPrivs", b"Seccomp", b"Cpus_allowed")
_THREAD = Path("/proc/thread-self")


def may_fork(environment: Mapping[str, str]) -> bool:
    """Only on Linux: the system libraries of macOS do not survive a fork."""
    return not uses_pipe() and environment.get(SWITCH, "") in ("", "0")


def conditions(environment: Mapping[str, str]) -> object:
    """Equal values mean that a fork equals a program that this thread starts with `environment`. Raises OSError."""
    search, user_site = environment.get("PYTHONPATH"), _user_site(environment)
    return (
        sys.executable,
        {name: value for name, value in environment.items() if name.startswith(READ_AT_START)},
        [os.path.abspath(each) for each in search.split(os.pathsep)] if search else [],
        user_site,
        _installations([*site.getsitepackages(), *user_site]),
        [line for line in (_THREAD / "status").read_bytes().splitlines() if line.startswith(_OF_STATUS)],
        [path.read_bytes() for path in _present("limits", "cgroup")],
        [path.readlink() for path in _present("ns/mnt", "ns/net", "ns/user")],
        os.getpriority(os.PRIO_PROCESS, 0),
    )


def _present(*names: str) -> list[Path]:
    """A kernel or a sandbox may lack some of these files."""
    return [_THREAD / name for name in names if os.path.lexists(_THREAD / name)]


def _user_site(environment: Mapping[str, str]) -> list[str]:
    """The user's folder of packages, if a program would search it. `HOME` has no other effect on a start."""
    if not (site.ENABLE_USER_SITE or sys.flags.no_user_site):  # a program does not inherit the flag
        return []
    home = environment.get("HOME", os.path.expanduser("~"))
    base = environment.get("PYTHONUSERBASE") or f"{home}/.local"
    folder = base + site.getusersitepackages().removeprefix(site.getuserbase())
    return [os.path.abspath(folder)] if os.path.isdir(folder) else []


def _installations(folders: list[str]) -> set[str]:
    """The installed packages with their versions, and the files that extend the interpreter's path."""
    names = set()
    for folder in folders:
        with contextlib.suppress(OSError):
            names.update(os.listdir(folder))
    return {name for name in names if name.endswith((".dist-info", ".pth"))}
