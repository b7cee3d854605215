"""Tables of the command line: columns as wide as their longest value."""

from __future__ import annotations

import re
from collections.abc import Sequence

import click

_CONTROLS = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ud800-\udfff]")


def escaped(text: str, keep: str = "") -> str:
    """Write control characters as escapes, except those in `keep`. Clients choose many of the names shown."""
    return _CONTROLS.sub(lambda found: found[0] if found[0] in keep else ascii(found[0])[1:-1], text)


def escaped_json(document: str) -> str:
    """JSON with the control characters escaped that its encoder leaves as they are."""
    return _CONTROLS.sub(lambda found: found[0] if found[0] == "\n" else f"\\u{ord(found[0]):04x}", document)


def print_table(heads: Sequence[str], rows: Sequence[Sequence[object]]) -> None:
    """Print heads and rows, two spaces between columns and none at the ends of lines."""
    cells = [[escaped(str(value)) for value in row] for row in [heads, *rows]]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    for row in cells:
        click.echo("  ".join(value.ljust(width) for value, width in zip(row, widths, strict=True)).rstrip())
