"""The one reader for text files that users supply: properties, JAAS, JSON, TOML, PEM and password files."""

from __future__ import annotations

import codecs
import os
from typing import IO

from odradek.network.inputs.limits import LimitError, read_at_most

MAX_BYTES = 64 << 20

# UTF-32 first: its little-endian mark begins with that of UTF-16.
_MARKS = (
    (codecs.BOM_UTF32_LE, "UTF-32LE"),
    (codecs.BOM_UTF32_BE, "UTF-32BE"),
    (codecs.BOM_UTF8, "UTF-8"),
    (codecs.BOM_UTF16_LE, "UTF-16LE"),
    (codecs.BOM_UTF16_BE, "UTF-16BE"),
)


class TextError(ValueError):
    """The bytes are not text. The message holds none of them."""


def read_text(path: str | os.PathLike[str]) -> str:
    """The text of a file or pipe, as `decode` returns it. Raises OSError and `TextError`."""
    with open(path, "rb") as file:
        return read_stream(file)


def read_stream(file: IO[bytes]) -> str:
    """`read_text` for an open file, such as standard input."""
    try:
        return decode(read_at_most(file, MAX_BYTES))
    except LimitError as error:
        raise TextError(str(error)) from None


def decode(data: bytes) -> str:
    """Text without its byte order mark, and with `\\n` line endings. Raises `TextError`.

    Without a mark, each line is UTF-8 if it is valid as such, and otherwise Latin-1, which Java uses for properties.
    Deciding by line keeps a Latin-1 comment from changing a UTF-8 password.
    """
    mark, encoding = marked_encoding(data)
    data = data[len(mark) :]
    if encoding is None and len(data) >= 2 and data[:2].count(0) == 1:
        encoding = "UTF-16BE" if data[0] == 0 else "UTF-16LE"
    if encoding in (None, "UTF-8"):
        try:
            text = data.decode("utf-8")
        except UnicodeDecodeError:
            # Binary data is refused below, without the work for each line.
            text = "\0" if b"\0" in data else "".join(map(_line, data.splitlines(keepends=True)))
    else:
        try:
            text = data.decode(encoding)
        except UnicodeDecodeError as error:
            raise TextError(f"the file is not valid {encoding}: {error.reason}") from None
    if "\0" in text:
        raise TextError("the file contains NUL bytes; save it as UTF-8 text")
    # Concatenated files have a mark at the start of each part.
    return text.replace("\r\n", "\n").replace("\r", "\n").replace("\n\ufeff", "\n")


def marked_encoding(data: bytes) -> tuple[bytes, str | None]:
    """The byte order mark that `data` begins with, and its encoding; `(b"", None)` without one."""
    return next(((mark, name) for mark, name in _MARKS if data.startswith(mark)), (b"", None))


def _line(data: bytes) -> str:
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError:
        return data.decode("latin-1")
