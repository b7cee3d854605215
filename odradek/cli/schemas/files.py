"""Schema files that users supply."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path

from odradek.client.errors import CommandError
from odradek.schemas.files import read_schema_file
from odradek.schemas.neighbours import used_files
from odradek.schemas.registry.admin import LATEST, Json, RegistryAdmin
from odradek.schemas.registry.client import AVRO
from odradek.schemas.registry.subjects import subject_and_version


def read_schema(file: str, kind: str | None) -> Json:
    """Read a schema file with `read_schema_file`, and raise its errors as CommandError."""
    try:
        return read_schema_file(file, kind)
    except ValueError as error:
        raise CommandError(str(error), exit_code=2) from None


def reference_advice(file: str, content: Json, option: str) -> str:
    """The end of the message for an invalid schema, if it uses one that it has no reference for."""
    named = {each.get("name") for each in content.get("references", ()) if isinstance(each, dict)}
    used = used_files(Path(file), content.get("schemaType", AVRO), content["schema"])
    lacking = {name: other for name, other in used.items() if name not in named}
    if beside := {name: other for name, other in lacking.items() if other is not None}:
        commands = {f"`odradek schemas register {shlex.join([it.stem, str(it)])}`": None for it in beside.values()}
        options = " ".join(shlex.join([option, f"{name}={other.stem}"]) for name, other in beside.items())
        return f"; the schema uses another file, so run {' and '.join(commands)}, and add {options}"
    return f"; if another schema defines {min(lacking)}, register it and add {option} NAME=SUBJECT" if lacking else ""


def with_references(registry: RegistryAdmin, content: Json, references: Sequence[str]) -> Json:
    """Add references to a schema's fields.

    Each reference is `NAME=SUBJECT[:VERSION]`. Raises CommandError and RegistryError.
    """
    found = []
    for text in references:
        name, _, target = text.rpartition("=")
        if not name or not target:
            raise CommandError(f"the reference {text!r} is not NAME=SUBJECT[:VERSION]", exit_code=2)
        subject, version = subject_and_version(target)
        number = registry.version(subject, version).version if version == LATEST else int(version)
        found.append({"name": name, "subject": subject, "version": number})
    return content | ({"references": found} if found else {})
