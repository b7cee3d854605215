"""A JSON schema and its registry references as one document, in which every ``$ref`` to them is a local pointer."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import urljoin

ONLY_LOCAL_REFERENCES = "only references within the schema and to its registry references are supported"
_BUNDLED = "odradek-references"
# Keywords whose values are data, and keywords whose values map arbitrary names to schemas.
_DATA = frozenset({"const", "default", "enum", "examples"})
_BY_NAME = frozenset({"$defs", "definitions", "dependencies", "patternProperties", "properties"})


def bundled(root: Any, references: Mapping[str, Any]) -> Any:
    """Embed the referenced schemas in the root schema, and make each ``$ref`` to them a local pointer.

    `references` are parsed schemas by reference name. A ``$ref`` to anything else is left as it is.
    """
    if not references or not isinstance(root, Mapping):
        return root
    places = {name: f"#/{_BUNDLED}/{number}" for number, name in enumerate(references)}
    pointers = {_base(each, name): places[name] for name, each in references.items()} | places
    pointers.setdefault(_base(root, ""), "#")

    def document(schema: Any, name: str, own: str) -> Any:
        base = _base(schema, name)

        def local(reference: str) -> str:
            uri, _, fragment = reference.partition("#")
            found = pointers.get(uri) or pointers.get(urljoin(base, uri)) or pointers.get(urljoin(name, uri))
            found = found if uri else own
            return reference if found is None or fragment[:1] not in ("", "/") else found + fragment

        return _rewritten(schema, local)

    others = {str(n): document(each, name, places[name]) for n, (name, each) in enumerate(references.items())}
    return {**document(root, "", "#"), _BUNDLED: others}


def _base(schema: Any, name: str) -> str:
    found = schema.get("$id", schema.get("id")) if isinstance(schema, Mapping) else None
    return found.partition("#")[0] if isinstance(found, str) else name


def _rewritten(schema: Any, local: Callable[[str], str]) -> Any:
    """Copy a schema, with `local` applied to each ``$ref``.

    Ids are dropped: they would change what the pointers are relative to.
    """
    if isinstance(schema, list):
        return [_rewritten(each, local) for each in schema]
    if not isinstance(schema, Mapping):
        return schema
    found: dict[str, Any] = {}
    for key, value in schema.items():
        if key == "$ref" and isinstance(value, str):
            found[key] = local(value)
        elif key in _BY_NAME and isinstance(value, Mapping):
            found[key] = {name: _rewritten(each, local) for name, each in value.items()}
        elif key not in ("$id", "id"):
            found[key] = value if key in _DATA else _rewritten(value, local)
    return found
