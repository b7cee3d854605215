"""The registry's state: the result of applying the records of `_schemas` in order."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from typing import Any, TypeVar

from odradek.network.inputs.json_text import parse_json
from odradek.registry import records
from odradek.registry.names import context_of, qualified, split
from odradek.registry.records import Json, Key, Record, Schema, Version, Writer, field

logger = logging.getLogger("registry.state")

K = TypeVar("K")

_LOGGED_SKIPS = 20
_KNOWN = (
    records.SCHEMA, records.CONFIG, records.MODE, records.NOOP, records.DELETE_SUBJECT, records.CLEAR_SUBJECT,
)  # fmt: skip


class State:
    """Holds the registry's subjects, configs and modes. Only `apply` and `reserve` change it. Not thread-safe."""

    def __init__(self) -> None:
        self.subjects: dict[str, dict[int, Version]] = {}
        """With soft-deleted versions. No subject is empty."""
        self.configs: dict[str, Json] = {}
        """By subject, by context (`:.eu:`), and the global one under the empty string; likewise `modes`."""
        self.modes: dict[str, str] = {}
        self.highest_ids: dict[str, int] = {}
        """By context, including the ids of deleted schemas."""
        self.writer: Writer | None = None
        self.skipped = 0
        """Records that were malformed, or void by Redpanda's rule."""
        self._recorded_ids: dict[str, int] = {}
        self._by_id: dict[tuple[str, int], list[Version]] = {}
        self._by_guid: dict[str, list[Version]] = {}
        self._referrers: dict[tuple[str, int], list[Version]] = {}
        self._spellings: dict[Key, list[bytes]] = {}
        """The keys that another registry has spelled differently. Compaction needs a tombstone for each."""

    def versions(self, subject: str, *, deleted: bool = False) -> list[Version]:
        """Return a subject's versions in ascending order. `deleted` includes the soft-deleted ones."""
        found = self.subjects.get(subject, {})
        return [each for _, each in sorted(found.items()) if deleted or not each.deleted]

    def version(self, subject: str, number: int) -> Version | None:
        return self.subjects.get(subject, {}).get(number)

    def with_id(self, context: str, schema_id: int) -> list[Version]:
        """Return the versions that have this id. The most recently written comes last."""
        return self._by_id.get((context, schema_id), [])

    def with_guid(self, guid: str) -> list[Version]:
        return self._by_guid.get(guid, [])

    def with_schema(self, context: str, schema: Schema) -> list[Version]:
        return [each for each in self.with_guid(schema.guid()) if each.schema == schema and each.context == context]

    def within(self, scope: str) -> list[str]:
        """The subjects of a context, or the one subject that `scope` is."""
        context, name = split(scope)
        return [scope] if name else [each for each in self.subjects if context_of(each) == context]

    def referrers(self, version: Version) -> list[Version]:
        return self._referrers.get((version.subject, version.version), [])

    def tombstones(self, key: Key) -> list[Record]:
        return [Record(each, None) for each in (*self._spellings.get(key, ()), key.encoded())]

    def unrecorded_ids(self) -> list[Record]:
        """Records for the highest ids that compaction would otherwise erase, after another registry's deletions."""
        return [
            records.ids_record(context, highest)
            for context, highest in self.highest_ids.items()
            if highest > self._recorded_ids.get(context, 0) and not self.with_id(context, highest)
        ]

    def reserve(self, ids: Mapping[str, int]) -> None:
        """Never assign these ids or lower ones, by context."""
        for each in ids.items():
            self._reserve(*each)

    def apply(self, offset: int, raw_key: bytes | None, raw_value: bytes | None) -> None:
        """Take the next record. One of an unknown type is ignored, and a malformed one is logged and skipped."""
        try:
            fields = parse_json((raw_key or b"").decode())
            if field(fields, "keytype", str) not in _KNOWN:
                return
            key = Key.of(fields)
            if raw_value is None:
                self._remove(key, raw_key)
                return
            value = parse_json(raw_value.decode())
            if key.kind == records.SCHEMA:  # even a record that is skipped may have had its id handed out
                self._reserve(context_of(key.subject), field(value, "id", int))
            if fields.get("seq") not in (None, offset):
                raise ValueError(f"its seq is {fields['seq']}, so Redpanda ignores it too")
            self._put(key, value)
            if raw_key and raw_key != key.encoded() and raw_key not in self._spellings.get(key, ()):
                self._spellings.setdefault(key, []).append(raw_key)
        except (ValueError, RecursionError) as error:
            self.skipped += 1
            level = logging.WARNING if self.skipped <= _LOGGED_SKIPS else logging.DEBUG
            logger.log(level, "skipping the record at offset %d: %s", offset, error)

    def _put(self, key: Key, value: Any) -> None:
        subject = key.subject
        if key.kind == records.SCHEMA:
            self._add(key, value)
        elif key.kind == records.CONFIG:
            field(value, "compatibilityLevel", str, "")
            self.configs[subject] = {name: each for name, each in value.items() if each is not None}
            self.configs[subject].pop("subject", None)
        elif key.kind == records.MODE:
            self.modes[subject] = field(value, "mode", str)
        elif key.kind == records.DELETE_SUBJECT:
            highest = field(value, "version", int)
            for each in self.versions(subject):
                each.deleted = each.version <= highest
        elif key.kind == records.CLEAR_SUBJECT:
            for name in self.within(subject):
                for each in self.versions(name, deleted=True):
                    if each.deleted:
                        self._drop(name, each.version)
        elif subject == records.WRITER_SUBJECT:
            self.writer = Writer(field(value, "instance", str), field(value, "url", str))
        elif subject.startswith(records.IDS_SUBJECT):
            context, highest = subject.removeprefix(records.IDS_SUBJECT), field(value, "highestId", int)
            self._recorded_ids[context] = highest
            self._reserve(context, highest)

    def _remove(self, key: Key, raw_key: bytes | None) -> None:
        if raw_key in self._spellings.get(key, ()):
            _unlist(self._spellings, key, raw_key)
        if key.kind == records.SCHEMA:
            self._drop(key.subject, key.version)
        elif key.kind == records.CONFIG:
            self.configs.pop(key.subject, None)
        elif key.kind == records.MODE:
            self.modes.pop(key.subject, None)

    def _reserve(self, context: str, schema_id: int) -> None:
        self.highest_ids[context] = max(schema_id, self.highest_ids.get(context, 0))

    def _add(self, key: Key, value: Json) -> None:
        schema, context = Schema.of(value), context_of(key.subject)
        if not (key.subject and schema.text):
            raise ValueError("it has no subject or no schema")
        guid = schema.guid()
        stored_guid, deleted = field(value, "guid", str, guid), field(value, "deleted", bool, False)
        same = self.with_guid(guid)
        if same and same[0].schema == schema:
            schema = same[0].schema  # one copy of the text for all subjects
        new = Version(key.subject, key.version, value["id"], schema, stored_guid, deleted)
        self._drop(key.subject, key.version)
        self.subjects.setdefault(key.subject, {})[key.version] = new
        self._by_id.setdefault((context, new.id), []).append(new)
        for each in {guid, stored_guid}:
            self._by_guid.setdefault(each, []).append(new)
        for target in _targets(new):
            self._referrers.setdefault(target, []).append(new)

    def _drop(self, subject: str, number: int) -> None:
        old = self.subjects.get(subject, {}).pop(number, None)
        if old is None:
            return
        if not self.subjects[subject]:
            del self.subjects[subject]
        _unlist(self._by_id, (old.context, old.id), old)
        for each in {old.guid, old.schema.guid()}:
            _unlist(self._by_guid, each, old)
        for target in _targets(old):
            _unlist(self._referrers, target, old)


def _targets(version: Version) -> Iterable[tuple[str, int]]:
    return {(qualified(version.context, each.subject), each.version) for each in version.schema.references}


def _unlist(index: dict[K, list[Any]], key: K, member: object) -> None:
    index[key].remove(member)
    if not index[key]:
        del index[key]
