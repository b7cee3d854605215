"""JSON values in a stream, whatever their layout: indented, one after another, or as the elements of an array."""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Iterator
from pathlib import Path

from odradek.cli.records.produce_input import MAX_LINE_BYTES, BadLine, LineReader
from odradek.client.errors import CommandError
from odradek.network.inputs.limits import MAX_DEPTH

_CHECKED_BYTES = 1024 * 1024
_SCANNER = json.JSONDecoder(parse_int=str, parse_float=str)
_BLANK = re.compile(r"[ \t\r\n\ufeff]*+")
_BLANK_IN_LINE = re.compile(r"[ \t\r]*+")


class JsonValues:
    """Cuts text into values, and holds only the one that is not complete yet.

    With `splits_arrays`, an array stands for its elements, unless a value of another kind came before it. `invalid`
    completes "line N ..." for a syntax error.
    """

    def __init__(self, line: int, invalid: str, *, splits_arrays: bool) -> None:
        self.line = line
        """Where the value begins that was yielded last, or else the text that is left."""
        self._invalid = invalid
        self._splits_arrays = splits_arrays
        self._decoder = codecs.getincrementaldecoder("utf-8")("surrogateescape")  # kcat writes bytes as they are
        self._text = ""
        self._at = self._column = 0
        """The position in the text, and the length of the part of its first line that was dropped."""
        self._arrived: list[str] = []
        self._arrived_size = 0
        self._elements: int | None = None
        """How many the open array has had."""

    @property
    def has_uncut(self) -> bool:
        """Whether complete values may be among the data that `cut` has put off."""
        return self._arrived_size > 0

    def cut(self, data: bytes, *, is_last: bool) -> Iterator[bytes]:
        """The values that `data` completes, each as one line. Call it without data if none comes. Raises `BadLine`."""
        if data or is_last:
            self._arrived.append(self._decoder.decode(data, is_last))
        self._arrived_size += len(data)
        held = len(self._text) - self._at
        is_small = held + self._arrived_size < MAX_LINE_BYTES
        # Each attempt scans a value from its start, so a large one must double first, or the input must pause.
        if not is_last and (not self._arrived_size or (data and self._arrived_size < held and is_small)):
            return
        self._column = self._column_of(self._at) - 1
        self._text, self._at = self._text[self._at :] + "".join(self._arrived) + "\n" * is_last, 0
        self._arrived, self._arrived_size = [], 0
        try:
            yield from self._values()
        except RecursionError:
            raise BadLine(f"cannot be read: it is nested too deeply (more than {MAX_DEPTH} levels)") from None
        except json.JSONDecodeError as error:
            # No token spans lines, so an error in an unfinished line may only mean that the rest is yet to come.
            if is_last or self._text.find("\n", error.pos) >= 0:
                raise self._syntax_error(error.msg, error.pos) from None
        if is_last and self._elements is not None:
            self.line -= 1
            raise BadLine(f"{self._invalid}: the input ends inside an array")
        if len(self._text) - self._at >= MAX_LINE_BYTES:
            raise BadLine(f"is longer than {MAX_LINE_BYTES} bytes")

    def _values(self) -> Iterator[bytes]:
        text = self._text
        start = self._advance(_after(_BLANK, text, self._at))
        while start < len(text):
            if self._elements is None and self._splits_arrays and text[start] == "[":
                self._elements, after = 0, start + 1
            elif self._elements == 0 and text[start] == "]":
                self._elements, after = None, start + 1
            else:
                end = _SCANNER.raw_decode(text, start)[1]
                after = self._after_value(start, end)
                value = text[start:end].encode("utf-8", "surrogateescape")
                yield b"".join(map(bytes.strip, value.split(b"\n"))) if b"\n" in value else value
            start = self._advance(_after(_BLANK, text, after))

    def _after_value(self, start: int, end: int) -> int:
        """Checks what follows a value, and passes its comma or bracket."""
        text = self._text
        if self._elements is not None:
            after = _after(_BLANK, text, end)
            if not text.startswith((",", "]"), after):
                raise json.JSONDecodeError("Expecting ',' delimiter", text, after)
            self._elements = self._elements + 1 if text[after] == "," else None
            return after + 1
        if text[end : end + 1] != "\n":
            end = _after(_BLANK_IN_LINE, text, end)
            if not text.startswith(("\n", "{") if text[start] == "{" else "\n", end):
                raise json.JSONDecodeError("Extra data", text, end)
        self._splits_arrays = False
        return end

    def _advance(self, position: int) -> int:
        self.line += self._text.count("\n", self._at, position)
        self._at = position
        return position

    def _column_of(self, position: int) -> int:
        line_end = self._text.rfind("\n", 0, position)
        return position - line_end + (self._column if line_end < 0 else 0)

    def _syntax_error(self, reason: str, position: int) -> BadLine:
        position = max(self._at, min(position, len(self._text.rstrip())))
        line = self.line + self._text.count("\n", self._at, position)
        return BadLine(f"{self._invalid}: {reason}: line {line} column {self._column_of(position)}")


def _after(blank: re.Pattern[str], text: str, position: int) -> int:
    found = blank.match(text, position)
    return position if found is None else found.end()


def check_json_lines(path: Path) -> None:
    """Raise CommandError for a `.json` file that would be sent as fragments. Its first MiB shows its layout."""
    if path.suffix.lower() != ".json" or not path.is_file():
        return
    number = 1
    try:
        with path.open("rb") as file:
            reader = LineReader(file)
            while not reader.is_finished and (number == 1 or reader.bytes_read < _CHECKED_BYTES):
                for line in reader.read():
                    if text := line.decode("utf-8-sig", "replace").strip():
                        _SCANNER.decode(text)
                    number += 1
    except (OSError, RecursionError):  # the former is reported when the file's turn comes
        return
    except (BadLine, ValueError):
        raise CommandError(
            f"line {number} of {path} is not a whole JSON value; add --input json-values to send each value or each "
            "element of an array as a record, or --input lines to send each line as it is",
            exit_code=2,
        ) from None
