"""The values of the registry, and their records in Confluent's format of `_schemas`.

Confluent's format has no place for the current writer or for the ids of permanently deleted schemas. Both are values
of NOOP keys, which other registries skip.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass
from typing import Any, NamedTuple

from odradek.registry.names import context_of

AVRO = "AVRO"
MAX_INT = 2**31 - 1
SCHEMA, CONFIG, MODE, NOOP = "SCHEMA", "CONFIG", "MODE", "NOOP"
DELETE_SUBJECT, CLEAR_SUBJECT = "DELETE_SUBJECT", "CLEAR_SUBJECT"
WRITER_SUBJECT = "__odradek_writer"
IDS_SUBJECT = "__odradek_ids"
"""Followed by a context."""

Json = dict[str, Any]

compact = json.JSONEncoder(separators=(",", ":")).encode
_sorted = json.JSONEncoder(separators=(",", ":"), sort_keys=True).encode


class Reference(NamedTuple):
    name: str
    subject: str
    version: int


class Schema(NamedTuple):
    """Everything that decides whether two schemas share an id."""

    kind: str
    text: str
    references: tuple[Reference, ...] = ()
    metadata: str = ""
    """JSON with sorted keys, or empty; likewise `rule_set`."""
    rule_set: str = ""

    @classmethod
    def of(cls, fields: Json) -> Schema:
        """Build a schema from a record's value or a request's body. Raises ValueError."""
        references = tuple(
            Reference(field(each, "name", str), field(each, "subject", str), field(each, "version", int))
            for each in field(fields, "references", list, [])
        )
        return cls(
            field(fields, "schemaType", str, "") or AVRO,
            field(fields, "schema", str, ""),
            references,
            frozen(field(fields, "metadata", dict, {})),
            frozen(field(fields, "ruleSet", dict, {})),
        )

    def fields(self) -> Json:
        """The inverse of `of`. Defaults are left out."""
        found: Json = {} if self.kind == AVRO else {"schemaType": self.kind}
        if self.references:
            found["references"] = [each._asdict() for each in self.references]
        if self.metadata:
            found["metadata"] = json.loads(self.metadata)
        if self.rule_set:
            found["ruleSet"] = json.loads(self.rule_set)
        found["schema"] = self.text
        return found

    def guid(self) -> str:
        digest = hashlib.md5(_bytes(self.text), usedforsecurity=False)
        for name, subject, version in self.references:
            digest.update(_bytes(name + subject) + (version & 0xFFFFFFFF).to_bytes(4))
        digest.update(_bytes(self.metadata + self.rule_set))
        text = digest.hexdigest()
        return f"{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


@dataclass(slots=True, weakref_slot=True, eq=False)
class Version:
    """A schema under a subject."""

    subject: str
    version: int
    id: int
    schema: Schema
    guid: str
    deleted: bool = False

    @property
    def context(self) -> str:
        return context_of(self.subject)

    def fields(self) -> Json:
        return {"subject": self.subject, "version": self.version, "id": self.id, "guid": self.guid} | (
            self.schema.fields()
        )


class Writer(NamedTuple):
    """The instance that has claimed the right to write."""

    instance: str
    url: str


class Key(NamedTuple):
    """What a record is about. The subject is empty for the global config and mode."""

    kind: str
    subject: str = ""
    version: int = 0

    @classmethod
    def of(cls, fields: Json) -> Key:
        """Build a key from the fields of a record's key. Raises ValueError."""
        kind = field(fields, "keytype", str)
        return cls(kind, field(fields, "subject", str, ""), field(fields, "version", int) if kind == SCHEMA else 0)

    def encoded(self) -> bytes:
        """Encode the key in Confluent's spelling, so that compaction treats its records and ours as the same key."""
        subject = f',"subject":{json.dumps(self.subject, ensure_ascii=False)}' if self.subject else ""
        rest = f'"version":{self.version},"magic":1' if self.kind == SCHEMA else '"magic":0'
        return _bytes(f'{{"keytype":"{self.kind}"{subject},{rest}}}')


class Record(NamedTuple):
    key: bytes
    value: bytes | None


def record(key: Key, value: Json) -> Record:
    return Record(key.encoded(), compact(value).encode())


def version_record(version: Version, *, deleted: bool = False) -> Record:
    value = version.fields() | {"deleted": deleted}
    if version.guid == version.schema.guid():
        del value["guid"]
    return record(Key(SCHEMA, version.subject, version.version), value)


def writer_record(writer: Writer) -> Record:
    return record(Key(NOOP, WRITER_SUBJECT), writer._asdict())


def ids_record(context: str, highest_id: int) -> Record:
    return record(Key(NOOP, IDS_SUBJECT + context), {"highestId": highest_id})


def frozen(value: Json) -> str:
    """Metadata or a rule set as comparable text. A member that is null or empty equals a missing one."""
    members = {name: each for name, each in value.items() if each not in (None, [], {})}
    return _sorted(members) if members else ""


def field(fields: Any, name: str, kind: type, default: Any = None) -> Any:
    """A member of a JSON object, which is required unless it has a default. Raises ValueError."""
    if type(fields) is not dict:
        raise ValueError(f"expected an object with the field {name}")
    value = fields.get(name)
    if value is None and default is not None:
        return default
    check_type(value, kind, name)
    return value


def check_type(value: Any, kind: type, name: str) -> None:
    """Check that the field `name` has exactly this type. Raises ValueError otherwise."""
    if type(value) is not kind:
        raise ValueError(f"the field {name} must be {_KINDS[kind]}")


_KINDS = {str: "a string", int: "an integer", bool: "true or false", list: "an array", dict: "an object"}


def _bytes(text: str) -> bytes:
    return text.encode(errors="surrogatepass")
