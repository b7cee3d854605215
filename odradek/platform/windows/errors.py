"""The errors of pywin32, as those of the standard library."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

assert sys.platform == "win32"

import pywintypes


def checked(function: Callable[..., Any], *arguments: Any) -> Any:
    """Call a function of pywin32. Raises the `OSError` that fits, with the path if the first argument is one."""
    try:
        return function(*arguments)
    except pywintypes.error as error:
        path = arguments[0] if isinstance(arguments[0], str) else None
        raise OSError(0, error.strerror, path, error.winerror) from None
