"""Takes a record's key from a field of its JSON value."""

from __future__ import annotations

import json
from collections.abc import Callable

from odradek.cli.records.produce_input import BadLine, Encode, Parsed
from odradek.network.inputs.json_text import as_written, exact_json
from odradek.network.inputs.limits import load_json
from odradek.reporting.plurals import first_few

Parse = Callable[[bytes], Parsed | None]
_COMPACT = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False)


def with_key_field(name: str, parse: Parse, parse_unencoded: Parse | None, encode_key: Encode | None) -> Parse:
    """Wrap `parse`. If it encodes the value, `parse_unencoded` gives the JSON. A tombstone keeps its own key."""

    def parse_with_key(text: bytes) -> Parsed | None:
        if not text.strip() or (record := parse(text)) is None:
            return None
        value = (record if parse_unencoded is None else parse_unencoded(text) or record)[1]
        if value is None:
            return record
        found = _field(value, name)
        if found is None or encode_key is not None:
            return None if found is None or encode_key is None else encode_key(found), *record[1:]
        if isinstance(found, float):
            raise BadLine(f"has a float in {name!r}, so 7 would become the key 7.0; write it as an integer or as text")
        try:
            return (str(found) if type(found) in (str, int) else exact_json(found, _COMPACT)).encode(), *record[1:]
        except UnicodeEncodeError:
            raise BadLine(f"has a field {name!r} that is not Unicode text") from None

    return parse_with_key


def _field(text: bytes, name: str) -> object:
    """The field of that name, or else the one to which the name is a path with dots."""
    try:
        value = load_json(text, as_written)
    except ValueError as error:
        raise BadLine(f"is not valid JSON, which --key-field needs: {error}") from None
    for step in [name] if isinstance(value, dict) and name in value else name.split("."):
        if not isinstance(value, dict) or step not in value:
            others = f"; it has {first_few(list(map(repr, value)))}" if isinstance(value, dict) and value else ""
            raise BadLine(f"has no field {name!r} for --key-field{others}")
        value = value[step]
    return value
