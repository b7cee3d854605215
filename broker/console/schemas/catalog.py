"""The registry calls of the console's child process. The broker never imports this module."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar
from urllib.parse import unquote

from odradek.network.inputs.json_text import parse_number
from odradek.network.inputs.limits import load_json
from odradek.schemas.errors import RecordError, RegistryError, SchemaError, UnknownSchemaError
from odradek.schemas.identity import Guid, split
from odradek.schemas.registry.admin import LATEST, Json, RefusedError, RegistryAdmin
from odradek.schemas.registry.text import differences, readable
from odradek.schemas.values import ValueEncoder

_T = TypeVar("_T")


class Catalog(RegistryAdmin):
    """The registry client of the console's child process.

    It uses the console's own login, so each response names the subjects that it reveals, for the broker to check.
    """

    _revealed: set[str]

    def respond(self, request: Json) -> Json:
        """Run a call, and return its result or error with the subjects that it reveals.

        `request["call"]` is the call's name, and the other fields are its arguments.
        """
        calls: dict[str, Callable[..., Any]] = {
            "subjects": self.subjects,
            "show": self._show,
            "encode": self._encode,
            "owners": self._owners,
        }
        self._revealed = set()
        try:
            response = {"result": calls[request.pop("call")](**request)}
        except SchemaError as error:
            if isinstance(error.__context__, MemoryError):
                raise MemoryError from None
            response = {"error": str(error), "kind": _kind(error)}
        return {**response, "revealed": sorted(self._revealed)}

    def _show(self, subject: str, version: int | None, against: int | None) -> Json:
        """A version, by default the latest, and its differences from `against`. 0 stands for the one before it."""
        found = self.version(subject, version or LATEST)
        versions = self.versions(subject)
        if against == 0:
            against = max((each for each in versions if each < found.version), default=None)
        changes = None
        if against is not None:
            changes = differences(self.version(subject, against).content, found.content, "", "")[2:]
        return {
            "versions": versions,
            "version": found.version,
            "id": found.id,
            "type": found.kind,
            "compatibility": self._level(subject),
            "references": found.content.get("references", []),
            "text": readable(found.content),
            "metadata": found.content.get("metadata"),
            "rule_set": found.content.get("ruleSet"),
            "against": against,
            "differences": changes,
        }

    def _level(self, subject: str) -> Any:
        """Return a subject's compatibility level, or None if the console's login may read schemas but not configs."""
        try:
            return self.config(subject, inherited=True).get("compatibility")
        except RefusedError:
            return None

    def _encode(self, subject: str, version: int | None, message: str | None, text: str) -> str:
        """The frame and the payload, in hex."""
        try:
            value = load_json(text, parse_number)
        except ValueError as error:
            raise RecordError(f"is not valid JSON: {error}") from None
        return ValueEncoder(self, self.by_subject(subject, str(version or LATEST)), message).encode(value).hex()

    def _owners(self, frames: list[str]) -> list[Json | None]:
        """For each frame in hex, the subjects that have its schema and those that it refers to. None if unknown."""
        return [self._owners_of(split(bytes.fromhex(each))[0]) for each in frames]

    def _owners_of(self, number: int) -> Json | None:
        try:
            response = self._id(number)
        except UnknownSchemaError:
            return None
        found: Json = {"subjects": self._subjects_with(number), "error": None}
        try:
            self._schema(number, response, "")
        except RegistryError as error:
            found["error"] = str(error)
        found["references"], self._revealed = sorted(self._revealed), set()
        return found

    def _subjects_with(self, number: int) -> list[str]:
        places: list[tuple[int, Json]] = [(number, {})]
        if isinstance(number, Guid):
            places = [
                (self._field(each, "id", int), {"subject": f":{self._field(each, 'context', str)}:"})
                for each in self._list(f"schemas/guids/{number}/ids", dict)
            ]
        return [
            self._field(each, "subject", str)
            for schema_id, context in places
            for each in self._list(f"schemas/ids/{schema_id}/versions", dict, deleted=True, **context)
        ]

    def _retried(self, path: str, ask: Callable[[str, str], _T]) -> _T:
        """Make a request, and note the subjects that it reveals.

        A response may be for another subject than its request: the target of an alias, or one in another context.
        """
        if not path.startswith("subjects/"):
            return super()._retried(path, ask)
        self._revealed.add(unquote(path.split("/")[1]))
        found = super()._retried(path, ask)
        if isinstance(found, dict) and isinstance(found.get("subject"), str):
            self._revealed.add(found["subject"])
        return found


def _kind(error: SchemaError) -> str:
    if isinstance(error, UnknownSchemaError) or (isinstance(error, RefusedError) and error.code > error.status == 404):
        return "missing"
    if isinstance(error, RegistryError):
        return "registry"
    return "record" if isinstance(error, RecordError) else "schema"
