"""Reads the subjects of a running registry as those of a `Declaration`, each schema with the name of a file."""

from __future__ import annotations

import json
import re
from pathlib import Path

from odradek.cluster_file.export import unique_names
from odradek.cluster_file.model import REGISTRY_ITSELF, SchemaLink, SchemaSpec, SubjectSpec
from odradek.schemas.registry.admin import LATEST, Json, RegistryAdmin, Version
from odradek.schemas.registry.client import AVRO, PROTOBUF
from odradek.schemas.registry.copying import references_of
from odradek.schemas.registry.text import readable

FOLDER = Path("schemas")
_SUFFIXES = {AVRO: ".avsc", PROTOBUF: ".proto"}
_DEFAULT_LEVEL = "BACKWARD"
_STEM_LENGTH = 200


def read_registry(registry: RegistryAdmin) -> dict[str, SubjectSpec]:
    """Each subject with its latest schema, and the earlier ones that others refer to. Raises RegistryError."""
    names = registry.subjects()
    versions = {(each.subject, each.version): each for each in (registry.version(name, LATEST) for name in names)}
    latest = set(versions)
    pending = list(versions.values())
    for each in pending:
        for key in references_of(each):
            if key not in versions:
                versions[key] = registry.version(*key, deleted=True)
                pending.append(versions[key])
    stems = unique_names({name for name, _ in versions}, lambda name: re.sub(r"[^\w-]", "_", name)[:_STEM_LENGTH])
    files: dict[tuple[str, int], Path] = {}
    numbers: dict[str, list[int]] = {}
    for name, number in sorted(versions):
        numbers.setdefault(name, []).append(number)
        # Version numbers differ among registries, so earlier files are counted instead.
        ordinal = "" if (name, number) in latest else f".{len(numbers[name])}"
        files[name, number] = FOLDER / f"{stems[name]}{ordinal}{_suffix(versions[name, number])}"

    def spec(version: Version) -> SchemaSpec:
        content = dict(version.content)
        links = {
            each["name"]: SchemaLink(key[0], each["subject"], file=None if key in latest else files[key])
            for each, key in zip(content.pop("references", ()), references_of(version), strict=True)
        }
        return SchemaSpec(files[version.subject, version.version], content, links)

    found = {
        name: SubjectSpec(tuple(spec(versions[name, each]) for each in own), registry.config(name).get("compatibility"))
        for name, own in numbers.items()
    }
    level = registry.config(REGISTRY_ITSELF).get("compatibility", _DEFAULT_LEVEL)
    return found if level == _DEFAULT_LEVEL else found | {REGISTRY_ITSELF: SubjectSpec(compatibility=level)}


def schema_text(content: Json) -> str:
    """The text of a schema's file. One with metadata or rules is saved as the body of its registration."""
    return (readable(content) if _is_plain(content) else json.dumps(content, indent=2, ensure_ascii=False)) + "\n"


def _is_plain(content: Json) -> bool:
    return content.keys() <= {"schema", "schemaType", "references"}


def _suffix(version: Version) -> str:
    return _SUFFIXES.get(version.kind, ".json") if _is_plain(version.content) else ".json"
