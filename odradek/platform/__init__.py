"""The operating system: the disk and its cache, child processes, randomness, and what differs on Windows.

`files`, `sockets`, `processes` and `streams` are the standard library's own behavior on POSIX, and take their
counterparts from `windows` there. This module imports nothing, so anyone may ask it.
"""

import os
import sys
from typing import Final

IS_WINDOWS: Final = sys.platform == "win32"
ALTERNATIVE: Final = "use WSL or the container image"


def left_out(feature: str) -> str:
    """The line that refuses a feature on Windows."""
    return f"{feature} is not available on Windows; {ALTERNATIVE}"


def needs_extra(feature: str, extra: str) -> str:
    """The line that refuses a feature whose optional packages are not installed."""
    return f"{feature} needs the `{extra}` extra: pip install '.[{extra}]' in a clone of Odradek"


def deny_others() -> None:
    """What this process and its children create from now on gives other users no access. The group's stays as it is.

    Call it before any thread starts. On Windows, files inherit the rights of their folder instead.
    """
    os.umask(os.umask(0o077) | 0o007)
