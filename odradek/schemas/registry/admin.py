"""The calls that list, register, check and delete schemas, for any registry with Confluent's REST API."""

from __future__ import annotations

import json
import socket
import ssl
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from odradek.network.inputs.json_text import parse_json
from odradek.schemas.errors import RegistryError
from odradek.schemas.identity import MAX_REGISTRY_ID, Guid
from odradek.schemas.registry.client import AVRO, HttpRegistry, Schema
from odradek.schemas.registry.subjects import context_of, qualified

Json = dict[str, Any]

UNSUPPORTED_CONFIGS = {"validateFields": bool, "validateRules": bool, "aliasForDeks": str}
"""Confluent's configs that Odradek's registry refuses to turn on, with their types."""

INVALID_SCHEMA = 42201
LATEST = "latest"
NO_SUBJECT, NO_VERSION, NO_SCHEMA = 40401, 40402, 40403
_SUBJECT_SOFT_DELETED, _VERSION_SOFT_DELETED = 40404, 40406
_CONTENT = ("schema", "schemaType", "references", "metadata", "ruleSet")
_PAGE = 5000
_MAX_PAGES = 1000
_NOT_SENT = (ConnectionRefusedError, socket.gaierror, ssl.SSLCertVerificationError)


class RefusedError(RegistryError):
    """A response with a 3xx or 4xx status. `code` is the registry's `error_code`, or else the status."""

    def __init__(self, status: int, code: int, message: str) -> None:
        super().__init__(f"{message} (error {code})")
        self.status = status
        self.code = code


class Version(NamedTuple):
    """A schema under a subject. `content` has the fields that a registration sends."""

    subject: str
    version: int
    id: int
    content: Json

    @property
    def kind(self) -> str:
        return str(self.content.get("schemaType", AVRO))


class Hidden(NamedTuple):
    """What a registry's permissions keep from a login."""

    subjects: int | None = None
    """How many; None if the registry does not tell."""
    highest_id: int = 0
    """Of the default context, if any subject is hidden."""


class RegistryAdmin(HttpRegistry):
    """Lists and changes a registry's subjects, versions and settings.

    Subjects without a context are in that of `subject`. The methods raise RegistryError.
    """

    def subjects(self, *, deleted: bool = False) -> list[str]:
        """Return the sorted subjects of all contexts, or of the client's context if it has one."""
        own = context_of(self.subject or "")
        found: set[str] = set()
        for context in [own] if own else ["", *self.contexts()]:
            prefix = {"subjectPrefix": context} if context else {}
            listed: set[str] = set()
            for _ in range(_MAX_PAGES):
                page = self._list("subjects", str, deleted=deleted, offset=len(listed), limit=_PAGE, **prefix)
                if listed.issuperset(page):  # also for a registry that ignores the offset
                    break
                listed.update(page)
            else:
                raise RegistryError(f"the list of subjects at {self.url} does not end")
            found |= listed
        return sorted(found)

    def contexts(self) -> list[str]:
        """The prefixes of the contexts besides the default one. Some registries have no contexts."""
        try:
            return [f":{each}:" for each in self._list("contexts", str) if each != "."]
        except RefusedError as error:
            if error.status in (404, 405):
                return []
            raise

    def hidden(self) -> Hidden:
        """Ask what `subjects` leaves out. Only Odradek's registry tells."""
        try:
            found = self._call("GET", "hidden", dict)
        except RefusedError:
            return Hidden()
        return Hidden(self._field(found, "subjects", int), self._field(found, "maxId", int))

    def may_describe(self, subject: str) -> bool:
        """Whether the login may read a subject, which need not exist."""
        try:
            self.versions(subject, deleted=True)
        except RefusedError as error:
            if error.status == 403:
                return False
            raise
        return True

    def versions(self, subject: str, *, deleted: bool = False) -> list[int]:
        """Return a subject's version numbers in ascending order, or none for an unknown subject."""
        try:
            return sorted(self._list(f"{self._path('subjects', subject)}/versions", int, deleted=deleted))
        except RefusedError as error:
            if error.code == NO_SUBJECT:
                return []
            raise

    def version(self, subject: str, version: int | str, *, deleted: bool = False) -> Version:
        path = f"{self._path('subjects', subject)}/versions/{version}"
        return self._version_in(subject, self._call("GET", path, dict, deleted=deleted))

    def schema(self, subject: str, version: int) -> Schema:
        """Return a version, which may be soft-deleted, with the texts that it refers to."""
        found = self.version(subject, version, deleted=True)
        return self._schema(found.id, found.content, found.subject)

    def content(self, schema_id: int) -> Json:
        context: dict[str, Any] = {"subject": self.subject} if self.subject else {}
        return self._content_in(self._call("GET", f"schemas/ids/{schema_id}", dict, **context))

    def highest_id(self, context: str, known_id: int) -> int:
        """The highest id that a context has assigned; `known_id`, which must exist, if the registry does not tell."""
        scope: dict[str, Any] = {"subject": context} if context else {}
        told = self._call("GET", f"schemas/ids/{known_id}", dict, fetchMaxId=True, **scope).get("maxId")
        return max(told, known_id) if type(told) is int else known_id

    def holders(self, schema_id: int) -> list[tuple[str, int]]:
        """The subjects and versions, also soft-deleted ones, that have an id or a GUID in the client's context."""
        own = context_of(self.subject or "")
        if isinstance(schema_id, Guid):
            found = self._list(f"schemas/guids/{schema_id!r}/ids", dict)
            ids = [each for each in found if self._field(each, "context", str) == (own.strip(":") or ".")]
            return [holder for each in ids for holder in self.holders(self._field(each, "id", int))]
        if schema_id > MAX_REGISTRY_ID:
            return []
        context = {"subject": own} if own else {}
        found = self._list(f"schemas/ids/{schema_id}/versions", dict, deleted=True, **context)
        return [(self._field(each, "subject", str), self._field(each, "version", int)) for each in found]

    def look_up(self, subject: str, content: Json, *, deleted: bool = False, normalize: bool = False) -> Version | None:
        """The version of the subject that has this schema."""
        try:
            path = self._path("subjects", subject)
            return self._version_in(
                subject, self._call("POST", path, dict, content, deleted=deleted, normalize=normalize)
            )
        except RefusedError as error:
            if error.code in (NO_SUBJECT, NO_SCHEMA):
                return None
            raise

    def register(self, subject: str, content: Json, *, normalize: bool = False) -> int:
        """Returns the schema's id. Registering a schema again changes nothing."""
        path = f"{self._path('subjects', subject)}/versions"
        return int(self._field(self._call("POST", path, dict, content, normalize=normalize), "id", int))

    def incompatibilities(self, subject: str, content: Json, version: str | None) -> list[str]:
        """The reasons against a schema: by one version, or by those that the subject's level names."""
        path = f"compatibility/{self._path('subjects', subject)}/versions" + (f"/{version}" if version else "")
        try:
            response = self._call("POST", path, dict, content, verbose=True)
        except RefusedError as error:
            if version is None and error.code in (404, 405):  # an older registry compares only with one version
                return self.incompatibilities(subject, content, LATEST)
            if version in (None, LATEST) and error.code in (NO_SUBJECT, NO_VERSION) and not self.versions(subject):
                return []
            raise
        if self._field(response, "is_compatible", bool):
            return []
        messages = response.get("messages")
        return list(map(str, messages)) if messages and isinstance(messages, list) else ["the registry gave no reason"]

    def delete(self, subject: str, version: int | None, *, permanent: bool = False) -> list[int]:
        """Delete one version or all, and return their numbers. A permanent deletion includes the soft one."""
        path = self._path("subjects", subject) + ("" if version is None else f"/versions/{version}")
        try:
            deleted = self._call("DELETE", path, list if version is None else int)
        except RefusedError as error:
            if not permanent or error.code not in (
                _SUBJECT_SOFT_DELETED,
                _VERSION_SOFT_DELETED,
                NO_SUBJECT,
                NO_VERSION,
            ):
                raise
        if permanent:
            deleted = self._call("DELETE", path, list if version is None else int, permanent=True)
        return deleted if version is None else [version]

    def config(self, scope: str, *, inherited: bool = False) -> Json:
        """The config of a subject, a context or (for "") the registry, with the names that `set_config` takes."""
        found = self._setting("config", scope, inherited)
        renamed = {"compatibility" if name == "compatibilityLevel" else name: each for name, each in found.items()}
        return {name: each for name, each in renamed.items() if each is not None and name != "subject"}

    def set_config(self, scope: str, config: Json) -> None:
        self._call("PUT", self._path("config", scope), dict, config)

    def mode(self, scope: str, *, inherited: bool = False) -> str:
        """Return a scope's mode, or the empty string if none is set."""
        return str(self._setting("mode", scope, inherited).get("mode", ""))

    def set_mode(self, scope: str, mode: str) -> None:
        """An empty mode removes the scope's own."""
        if mode:
            self._call("PUT", self._path("mode", scope), dict, {"mode": mode}, force=True)
        elif self.mode(scope):
            self._call("DELETE", self._path("mode", scope), object)

    def _setting(self, kind: str, scope: str, inherited: bool) -> Json:
        try:
            found: Json = self._call("GET", self._path(kind, scope), dict, defaultToGlobal=inherited)
        except RefusedError as error:
            if error.status != 404 or (kind == "config" and not scope):
                raise
            return self._setting(kind, "", False) if inherited and scope else {}
        return found

    def _path(self, kind: str, subject: str) -> str:
        name = quote(qualified(subject, self.subject or ""), safe="")
        return f"{kind}/{name}" if name else kind

    def _version_in(self, subject: str, response: Json) -> Version:
        numbers = (self._field(response, name, int) for name in ("version", "id"))
        return Version(qualified(subject, self.subject or ""), next(numbers), next(numbers), self._content_in(response))

    def _content_in(self, response: Json) -> Json:
        self._field(response, "schema", str)
        for each in self._field(response, "references", list) if response.get("references") else ():
            for name, kind in (("name", str), ("subject", str), ("version", int)):
                self._field(each, name, kind)
        return content_of(response)

    def _field(self, response: object, name: str, kind: type) -> Any:
        if not isinstance(response, dict) or type(response.get(name)) is not kind:
            raise RegistryError(f"a response of the schema registry at {self.url} has no valid {name}")
        return response[name]

    def _list(self, path: str, kind: type, **query: Any) -> list[Any]:
        found: list[Any] = self._call("GET", path, list, **query)
        if any(type(each) is not kind for each in found):
            raise RegistryError(f"the response of the schema registry at {self.url} for {path} is not a plain list")
        return found

    def _call(self, method: str, path: str, kind: type, body: Mapping[str, Any] | None = None, **query: Any) -> Any:
        """The response, which must be a `kind`. Flags of the query that are false are left out."""
        given = {name: "true" if each is True else each for name, each in query.items() if each is not False}
        data = None if body is None else json.dumps(body).encode()

        def ask(base: str, target: str) -> Any:
            status, text = self._send(method, base, target, data)
            if status >= 300:
                refusal = _refusal(status, text)
                raise OSError(str(refusal)) if status >= 500 or status in (408, 429) else refusal
            found = parse_json(text or b"null")
            if not isinstance(found, kind):
                raise ValueError("the response is not that of a schema registry")
            return found

        retried = self._retried_deletion if method == "DELETE" else self._retried
        return retried(f"{path}?{urlencode(given)}" if given else path, ask)

    def _retried_deletion(self, path: str, ask: Callable[[str, str], Any]) -> Any:
        """Send a deletion with retries, and say so in the error if its outcome is unknown.

        A retry is refused if an earlier attempt has taken effect, so its error alone would mislead.
        """
        may_be_done = False

        def attempt(base: str, target: str) -> Any:
            nonlocal may_be_done
            try:
                return ask(base, target)
            except OSError as error:
                may_be_done |= not isinstance(error, _NOT_SENT)
                raise

        try:
            return self._retried(path, attempt)
        except RegistryError as error:
            if may_be_done:
                error.args = (f"the outcome is unknown, because an earlier attempt may have taken effect: {error}",)
            raise


def content_of(response: Json) -> Json:
    """The fields of a response that a registration sends."""
    found = {name: response[name] for name in _CONTENT if response.get(name) or name == "schema"}
    return {name: each for name, each in found.items() if (name, each) != ("schemaType", AVRO)}


def _refusal(status: int, body: bytes) -> RefusedError:
    try:
        found = parse_json(body)
    except ValueError:
        found = None
    if isinstance(found, dict) and isinstance(found.get("error_code"), int):
        return RefusedError(status, found["error_code"], str(found.get("message", "")))
    return RefusedError(status, status, "the response is not that of a schema registry; check the URL and any proxy")
