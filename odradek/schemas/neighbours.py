"""Finds the files that a schema file uses, under the names that its references would have."""

from __future__ import annotations

import contextlib
import itertools
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urljoin

from odradek.network.inputs.limits import load_json
from odradek.network.inputs.text_files import read_text
from odradek.schemas.protobuf.dialect import imports_of
from odradek.schemas.registry.client import AVRO, MAX_FOLDER_FILES, MAX_REFERENCES, PROTOBUF

_BUILT_IN_IMPORTS = ("google/protobuf/", "google/type/", "confluent/")
_NAMED = ("record", "error", "enum", "fixed")
_UNNAMED = {"null", "boolean", "int", "long", "float", "double", "bytes", "string"}


def used_files(file: Path, kind: str, text: str) -> dict[str, Path | None]:
    """What the schema uses and does not define, with the file that does; None if there is no such file."""
    if kind == PROTOBUF:
        # An import is relative to the root of a source tree, which may lie above the file.
        folders = (file.parent, *file.absolute().parents)
        names = [name for name in imports_of(text) if not name.startswith(_BUILT_IN_IMPORTS)]
        return {name: next((it / name for it in folders if os.path.isfile(it / name)), None) for name in names}
    try:
        schema = load_json(text)
    except ValueError:
        return {}
    if kind != AVRO:
        places = {name: file.parent / unquote(name) for name in _documents_in(schema)}
        return {name: place if os.path.isfile(place) else None for name, place in places.items()}
    defined, used = _avro_names(schema)
    found: dict[str, Path | None] = dict.fromkeys(sorted(used - defined))
    others = itertools.chain(file.parent.glob("*.avsc"), file.parent.glob("*.json")) if found else ()
    for other in sorted(itertools.islice(filter(os.path.isfile, others), MAX_FOLDER_FILES)):
        with contextlib.suppress(OSError, ValueError):
            found |= {name: found[name] or other for name in _avro_names(load_json(read_text(other)))[0] & set(found)}
    return found


def json_references(file: Path, text: str) -> tuple[tuple[str, str], ...]:
    """The names and texts of the files that a JSON Schema uses, directly or not. Raises OSError and ValueError."""
    found: dict[str, str] = {}
    documents = [("", text)]
    for base, document in documents:
        for name in (urljoin(base, each) for each in _documents_in(load_json(document))):
            if name not in found and os.path.isfile(place := file.parent / unquote(name)):
                if len(found) >= MAX_REFERENCES:
                    raise ValueError(f"it uses more than {MAX_REFERENCES} files")
                found[name] = read_text(place)
                documents.append((name, found[name]))
    return tuple(found.items())


def _documents_in(schema: Any) -> Iterator[str]:
    """Each `$ref` to another document, without its fragment."""
    parts = [schema]
    for part in parts:
        if isinstance(part, dict):
            if isinstance(target := part.get("$ref"), str) and (name := target.partition("#")[0]):
                yield name
            parts += part.values()
        elif isinstance(part, list):
            parts += part


def _avro_names(schema: Any) -> tuple[set[str], set[str]]:
    """The full names that it defines, and those that it uses."""
    defined: set[str] = set()
    used: set[str] = set()
    parts = [(schema, "")]
    for part, space in parts:
        if isinstance(part, str) and part not in _UNNAMED:
            used.add(_full_name(part, space))
        elif isinstance(part, list):
            parts += [(each, space) for each in part]
        elif isinstance(part, dict) and part.get("type") in _NAMED:
            name = _full_name(str(part.get("name")), str(part.get("namespace", space) or ""))
            defined.add(name)
            parts.append((part.get("fields"), name.rpartition(".")[0]))
        elif isinstance(part, dict):
            key = {"array": "items", "map": "values"}.get(str(part.get("type")), "type")
            parts.append((part.get(key), space))
    return defined, used


def _full_name(name: str, space: str) -> str:
    return name if "." in name or not space else f"{space}.{name}"
