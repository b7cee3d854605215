"""Refuses a directory to write to that is spelled as for a shell, such as `~/data`.

No shell reads a setting, so the data would land in a folder named `~`. A directory that has files already is accepted
under any name, because an earlier start has used it.
"""

from __future__ import annotations

import os
import re
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import click

_ABSOLUTE = "write the absolute path"
_OF_ARGUMENTS = {
    r"^~.*": f"starts with ~, which is not expanded here; {_ABSOLUTE}",
    r"""^["'`\u2018\u201c\u201e].*""": "has quotes, which would be part of its name; remove them",
}
_OF_SETTINGS = {
    **_OF_ARGUMENTS,
    r"(?:^|\s)[#;!][^/\\]*|\s//.*": "has a comment, which would be part of its name; move it to its own line",
    r"(?:\$[{(]|(?:^|/)\$[A-Z]|%[A-Za-z_]{3,}%)[^/\\]*": f"has a variable, which is not expanded here; {_ABSOLUTE}",
    r"^[A-Za-z]:(?![/\\]).*|[\t\n\r\f].*": "has lost its backslashes, which are escapes in a properties file; write /",
}
"""Each match ends with the directory that the mistake would create."""


def check_setting(name: str, path: str) -> None:
    """Raises ValueError for a mistake in the value of a properties file, an override or a container's variable."""
    _check(name, path, _OF_SETTINGS)


def check_argument(name: str, path: str | os.PathLike[str]) -> None:
    """Raises ValueError for a mistake in an option or argument, in which `#` and `$` were quoted on purpose."""
    _check(name, os.fspath(path), _OF_ARGUMENTS)


def checked_option(_: click.Context, option: click.Parameter, path: Any) -> Any:
    """`check_argument` as the callback of an option: a shell leaves the `~` of `--option=~/data` as it is."""
    import click

    try:
        check_argument(option.opts[0], path or "")
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    return path


def _check(name: str, path: str, mistakes: dict[str, str]) -> None:
    for pattern, problem in mistakes.items():
        if (found := re.search(pattern, path)) and not _has_files(path[: found.end()]):
            raise ValueError(f"{name}: the path {path} {problem}")


def _has_files(directory: str) -> bool:
    try:
        with os.scandir(directory) as entries:
            return next(entries, None) is not None
    except OSError:
        return False
