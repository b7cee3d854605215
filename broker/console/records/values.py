"""Bytes of keys, values and headers as texts, in the form that somebody asks for."""

from __future__ import annotations

import codecs
import contextlib
import json
import re
import sys
from collections.abc import Callable, Sequence
from typing import Any

from odradek.broker.console.records.avro import AvroError, AvroSchema
from odradek.broker.console.records.budget import DECODED_BYTES
from odradek.broker.console.records.json_pieces import write_json
from odradek.broker.console.records.messagepack import MessagePackError, unpack
from odradek.client.filters.shown_json import is_in, looks_like_json
from odradek.network.inputs.json_text import parse_json

AUTO, TEXT, JSON_TEXT, HEX, MESSAGE_PACK, AVRO = "auto", "text", "json", "hex", "msgpack", "avro"
FORMATS = (AUTO, TEXT, JSON_TEXT, HEX, MESSAGE_PACK, AVRO)
_BYTES_A_LINE = 16
_HEX_BYTES = re.compile(r"[0-9a-f]{2}(?:\s+[0-9a-f]{2})*", re.IGNORECASE | re.ASCII)
_CONTROLS = frozenset(map(chr, range(32))) - set("\t\n\r")


class Decoder:
    """Texts of one format. `schema` is what Avro needs."""

    def __init__(self, form: str, schema: AvroSchema | None = None) -> None:
        self._forms: dict[str, Callable[[bytes], tuple[str, str]]] = {
            AUTO: guess,
            TEXT: lambda data: (TEXT, data.decode("utf-8", "replace")),
            JSON_TEXT: _json_text,
            HEX: lambda data: (HEX, hex_lines(data)),
            MESSAGE_PACK: lambda data: (MESSAGE_PACK, self._start_of_json(data, sys.maxsize)),
            AVRO: lambda data: (AVRO, self._start_of_json(data, sys.maxsize)),
        }
        self._decode = self._forms[form]
        self._form, self._schema = form, schema
        self.reads_bytes = form in (MESSAGE_PACK, AVRO)
        """Whether a text can be in what is shown without its bytes being in the data."""

    def decode(self, data: bytes) -> tuple[str, str, str | None]:
        """The form that was used, the text, and why it is not the form that was asked for."""
        try:
            form, text = self._decode(data)
        except (AvroError, MessagePackError, ValueError, RecursionError) as error:
            form, text = guess(data)
            return form, text, str(error)
        return form, text, None

    def with_headers(self, headers: Sequence[tuple[str, bytes | None]]) -> Decoder:
        """The decoder for a record with these headers, which may name its schema."""
        return self

    def framed(self, data: bytes) -> bytes:
        """The data with the prefix that names its schema, if it `needs_schema`."""
        return data

    def needs_schema(self, data: bytes) -> bool:
        """Whether the data is decoded with a schema from the registry."""
        return False

    def contains(self, data: bytes, text: str) -> bool:
        """Whether a search for the text finds the data."""
        if self.reads_bytes:
            with contextlib.suppress(ValueError, RecursionError):
                return self._is_in_json(data, text)
        if _HEX_BYTES.fullmatch(text) and bytes.fromhex(text) in data and self._shows_hex(data):
            return True
        may_be_json = self._form == JSON_TEXT or (self._form == AUTO and looks_like_json(data))
        return is_in(data, text, may_be_json=may_be_json and len(data) <= DECODED_BYTES)

    def json_text(self, data: bytes) -> str | None:
        """The text in which a filter looks for a JSON field; None if it is too large to be turned into objects."""
        if self.reads_bytes:
            with contextlib.suppress(ValueError, RecursionError):
                text = self._start_of_json(data, DECODED_BYTES + 1)
                return text if len(text) <= DECODED_BYTES else None
        return data.decode("utf-8", "replace") if len(data) <= DECODED_BYTES else None

    def part(self, data: bytes, limit: int) -> dict[str, Any]:
        """Data as the page gets it. Data that is too large is decoded whole, where it takes that, and its text cut."""
        if self.reads_bytes:
            try:
                return self._part(self._form, self._start_of_json(data, 4 * limit + 1), len(data), limit)
            except (ValueError, RecursionError) as error:
                return {**Decoder(AUTO).part(data, limit), "problem": str(error)}
        whole = _beginning(data, limit)
        form, text, problem = self.decode(whole)
        part = self._part(form, text, len(data), limit)
        if len(data) > len(whole):
            part["cut"] = True
        if problem is not None:
            part["problem"] = problem
        return part

    def _shows_hex(self, data: bytes) -> bool:
        return self._form == HEX or (self._form != TEXT and _readable(_beginning(data, DECODED_BYTES)) is None)

    def _write_json(self, data: bytes, take: Callable[[str], None]) -> None:
        if self._form == MESSAGE_PACK:
            unpack(data, into=lambda value: write_json(value, take))
        elif self._schema is None:
            raise AvroError("no Avro schema file is selected")
        else:
            write_json(self._schema.decode(data, is_lazy=True), take)

    def _start_of_json(self, data: bytes, characters: int) -> str:
        """The rest of the data is still decoded, to find its errors."""
        pieces: list[str] = []

        def take(piece: str) -> None:
            nonlocal characters
            if characters > 0:
                pieces.append(piece[:characters])
                characters -= len(piece)

        self._write_json(data, take)
        return "".join(pieces)

    def _is_in_json(self, data: bytes, text: str) -> bool:
        window, is_found = "", False

        def take(piece: str) -> None:
            nonlocal window, is_found
            window = window[-len(text) :] + piece
            is_found = is_found or text in window

        self._write_json(data, take)
        return is_found

    @staticmethod
    def _part(form: str, text: str, size: int, limit: int) -> dict[str, Any]:
        part: dict[str, Any] = {"form": form, "text": text[: 4 * limit], "size": size}
        if len(text) > 4 * limit:
            part["cut"] = True
        return part


def _beginning(data: bytes, limit: int) -> bytes:
    """At most `limit` bytes, without half a character at the end of UTF-8 text."""
    if len(data) <= limit:
        return data
    try:
        return data[: codecs.utf_8_decode(data[:limit], "strict", False)[1]]
    except UnicodeDecodeError:
        return data[:limit]


def _readable(data: bytes) -> str | None:
    """The data as text, if it is UTF-8 without control characters."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return None
    return text if _CONTROLS.isdisjoint(text) else None


def guess(data: bytes) -> tuple[str, str]:
    """JSON where it is an object or a list, text where it can be read, hex otherwise."""
    text = _readable(data)
    if text is None:
        return HEX, hex_lines(data)
    if text[:1] in ("{", "["):
        try:
            parse_json(text)
            return JSON_TEXT, text
        except ValueError:
            pass
    return TEXT, text


def hex_lines(data: bytes) -> str:
    """Sixteen bytes a line, with their offset before them and the readable ones behind."""
    lines = []
    for start in range(0, len(data), _BYTES_A_LINE):
        piece = data[start : start + _BYTES_A_LINE]
        readable = "".join(chr(byte) if 32 <= byte < 127 else "." for byte in piece)
        lines.append(f"{start:06x}  {piece.hex(' '):<47}  {readable}")
    return "\n".join(lines)


def as_json(value: Any) -> str:
    """Write a decoded value as JSON, in which bytes become an object with their hex."""
    return json.dumps(value, ensure_ascii=False, default=_other)


def _other(value: Any) -> Any:
    if isinstance(value, (bytes, bytearray, memoryview)):
        return {"bytes": bytes(value).hex()}
    return str(value)


def _json_text(data: bytes) -> tuple[str, str]:
    text = data.decode()
    parse_json(text)
    return JSON_TEXT, text
