"""The one reader for text files that users supply: properties, JAAS, JSON, TOML, PEM and password files.

A file is UTF-8, unless a byte order mark says that it is UTF-16. No other encoding is guessed, because a wrong guess
would change a password. Other bytes are harmless in a comment, so a reader passes the syntax of its format.
"""

from __future__ import annotations

import codecs
import os
import re
from typing import IO

from odradek.network.inputs.limits import LimitError, read_at_most

MAX_BYTES = 64 << 20

# A syntax matches each comment as its only group, and also whatever keeps a comment from starting, such as a string.
Syntax = re.Pattern[str]
PROPERTIES = re.compile(r"([ \t\f]*+[#!].*)|(?:[^\\\n]++|\\[\s\S]?)++")
TOML = re.compile(
    r"""(\#.*) | "{3}(?:\\[\s\S]|[^\\])*?(?:"{3,5}|\\?\Z) | '{3}[\s\S]*?(?:'{3,5}|\Z)
    | "(?:\\.|[^"\\\n])*+"? | '[^'\n]*+'?""",
    re.VERBOSE,
)
DOTENV = re.compile(r"""(?<!\S)(#.*)|=[ \t]*+(?:"(?:\\[\s\S]|[^"\\])*+"?|'(?:\\[\s\S]|[^'\\])*+'?|#)""")
YAML = re.compile(r"""(?<!\S)(#.*)|(?<![^\s\[{,:])(?:"(?:\\.|[^"\\\n])*+"?|'[^'\n]*+'?)""")
SLASHES = re.compile(r"""(//.*|/\*[\s\S]*?(?:\*/|\Z))|"(?:\\.|[^"\\\n])*+"?|'(?:\\.|[^'\\\n])*+'?""")
"""JAAS, Avro schemas and Protobuf."""
XML = re.compile(r"(<!--[\s\S]*?(?:-->|\Z))")
PEM = re.compile(r"([^-]++)|-BEGIN[ A-Z0-9]*+-++[^-]*+")

_UNDECODED = re.compile("[\udc80-\udcff]")
_REMEDY = "save the file as UTF-8"
# A PEM block or whole lines in single bytes. Within UTF-16, they would decode as other characters and be ignored.
_APPENDED = re.compile(rb"-----BEGIN |\n\0[^\0]*+(?<=\n)\Z")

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


def read_text(path: str | os.PathLike[str], syntax: Syntax | None = None) -> str:
    """The text of a file or pipe, as `decode` returns it. Raises OSError and `TextError`."""
    with open(path, "rb") as file:
        return read_stream(file, syntax)


def read_stream(file: IO[bytes], syntax: Syntax | None = None) -> str:
    """`read_text` for an open file, such as standard input."""
    try:
        return decode(read_at_most(file, MAX_BYTES), syntax)
    except LimitError as error:
        raise TextError(str(error)) from None


def decode(data: bytes, syntax: Syntax | None = None, encoding: str = "utf-8") -> str:
    """Text without its byte order mark, and with `\\n` line endings. Raises `TextError`.

    In a comment of `syntax`, an invalid byte becomes `?`. `encoding` is for formats in which a file declares its own.
    """
    import webencodings

    if marked_encoding(data)[1] == "UTF-16LE" and _APPENDED.search(data):
        raise TextError("the file begins as UTF-16 and continues in another encoding; save each of its parts as UTF-8")
    text: str
    try:
        text, used = webencodings.decode(data, encoding, "surrogateescape")
    except UnicodeDecodeError as error:
        raise TextError(f"the file is not valid {error.encoding.upper()}: {error.reason}; {_REMEDY}") from None
    if "\0" in text:
        raise TextError(f"the file contains NUL bytes, as UTF-16 without a byte order mark does; {_REMEDY}")
    # Concatenated files have a mark at the start of each part.
    text = text.replace("\r\n", "\n").replace("\r", "\n").replace("\n\ufeff", "\n")
    if syntax is not None and _UNDECODED.search(text):
        text = syntax.sub(lambda part: _UNDECODED.sub("?", part[0]) if part[1] else part[0], text)
    if invalid := _UNDECODED.search(text):
        line = text.count("\n", 0, invalid.start()) + 1
        raise TextError(f"line {line} is not valid {used.name.upper()}; {_REMEDY}")
    return text


def marked_encoding(data: bytes) -> tuple[bytes, str | None]:
    """The byte order mark that `data` begins with, and its encoding; `(b"", None)` without one."""
    return next(((mark, name) for mark, name in _MARKS if data.startswith(mark)), (b"", None))


def may_become_mark(data: bytes) -> bool:
    """Whether `data` is only the beginning of a byte order mark, so that `marked_encoding` needs more of a stream."""
    return any(mark.startswith(data) and mark != data for mark, _ in _MARKS)
