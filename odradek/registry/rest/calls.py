"""One HTTP request, with its parameters checked."""

from __future__ import annotations

from asyncio import BaseTransport
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, TypeVar

from multidict import MultiMapping

from odradek.network.inputs.json_text import parse_json
from odradek.registry.access import Caller
from odradek.registry.contracts import with_typed_contracts
from odradek.registry.errors import Code, RestError
from odradek.registry.names import ANY_CONTEXT, DEFAULT_CONTEXT, MAX_SUBJECT_LENGTH, is_well_formed, qualified
from odradek.registry.records import MAX_INT, Json, Schema, field
from odradek.registry.rules import LATEST, Wanted
from odradek.registry.settings import Change
from odradek.reporting.audit import Actor, forwarded_for

T = TypeVar("T")

MAX_BODY_BYTES = 4 << 20
MAX_BODY_VALUES = 20_000
"""Apart from the schema, which is one string."""
MAX_BODY_DEPTH = 16

_UNSUPPORTED_PARAMETERS = ("findTags", "resourceType", "associationType", "lifecycle")
_UNSUPPORTED_FIELDS = ("schemaTagsToAdd", "schemaTagsToRemove", "propagateSchemaTags")


@dataclass(slots=True)
class Call:
    """The methods raise RestError."""

    method: str
    target: str
    """The path and query as they were sent."""
    context: str
    """From a path that begins with `/contexts/NAME`."""
    path: Mapping[str, str]
    query: MultiMapping[str]
    raw_body: bytes
    authorization: str
    forwarded_to: str | None
    caller: Caller
    connection: BaseTransport | None
    actor: Actor
    is_current: bool = False
    """Whether the state has caught up with the topic since the request arrived."""
    written: Change | None = None
    """The change that this instance has stored, or begun to."""

    def __repr__(self) -> str:
        return f"Call({self.method})"

    def check_connected(self) -> None:
        """A client that has given up retries, so its queued writes would only delay the others."""
        if self.connection is None or self.connection.is_closing():
            raise RestError(Code.REQUEST_TIMEOUT, "The client has disconnected")

    def headers(self) -> dict[str, str]:
        """Return the headers with which to forward this request. The writer checks the user's permissions again."""
        login = {"Authorization": self.authorization} if self.authorization else {}
        actor = self.actor
        sender = {"X-Forwarded-For": forwarded_for(actor.forwarded_for, actor.address), "User-Agent": actor.client_id}
        in_ascii = {name: ascii(text)[1:-1] for name, text in sender.items()}  # a header may have come in any bytes
        return {"Content-Type": "application/json"} | in_ascii | login

    def subject(self) -> str:
        """The subject in the path; without one, the context or the whole registry."""
        subject = qualified(self.context, self.path.get("subject", ""))
        if len(subject) > MAX_SUBJECT_LENGTH:
            raise RestError(Code.INVALID_SUBJECT, f"A subject has at most {MAX_SUBJECT_LENGTH} characters")
        return subject

    def prefix(self) -> str:
        given = self.query.get("subjectPrefix", ANY_CONTEXT if self.context == DEFAULT_CONTEXT else "")
        return given if given.startswith(ANY_CONTEXT) else qualified(self.context, given)

    def version(self) -> int:
        text = self.path["version"]
        number = LATEST if text == "latest" else integer(text)
        if number is None or not (number == LATEST or number > 0):
            raise _invalid_version(text)
        return number

    def flag(self, name: str) -> bool:
        return self.choice(name, ("false", "true")) == "true"

    def choice(self, name: str, supported: tuple[str, ...]) -> str:
        """A parameter in lower case; empty if it is not given."""
        given = self.query.get(name, "").lower()
        if given and given not in supported:
            raise RestError(Code.BAD_REQUEST, f"The parameter {name} must be one of {', '.join(supported)}")
        return given

    def check_parameters(self) -> None:
        """Refuse those of Confluent's parameters that this registry cannot honour, before anything is changed."""
        for name in _UNSUPPORTED_PARAMETERS:
            if self.query.get(name):
                raise unsupported(f"the parameter {name}")
        self.choice("format", ("default", "serialized", "resolved"))
        self.choice("referenceFormat", ("default", "qualified"))

    def page(self, items: list[T], most: int = MAX_INT) -> list[T]:
        """The part that `offset` and `limit` select, up to `most` items. A negative limit is none."""
        offset, limit = integer(self.query.get("offset", "0")), integer(self.query.get("limit", "-1"))
        if offset is None or limit is None or offset < 0:
            raise RestError(Code.BAD_REQUEST, "offset and limit must be integers, and offset must not be negative")
        return items[offset : offset + (most if limit < 0 else min(limit, most))]

    def body(self) -> Json:
        try:
            found = parse_json(self.raw_body)
        except ValueError as error:
            raise RestError(Code.BAD_REQUEST, f"The body is not valid JSON: {error}") from None
        if not isinstance(found, dict):
            raise RestError(Code.BAD_REQUEST, "The body must be a JSON object")
        _check_extent(found)
        return found

    def schema(self) -> tuple[Schema, Wanted]:
        body = self.body()
        try:
            body = with_typed_contracts(body)
            schema, schema_id, version = Schema.of(body), field(body, "id", int, -1), field(body, "version", int, 0)
        except ValueError as error:
            raise RestError(Code.INVALID_SCHEMA, f"Invalid schema: {error}") from None
        if not all(is_well_formed(each.subject) for each in schema.references):
            raise RestError(Code.INVALID_SCHEMA, "Invalid schema: a reference has an invalid subject")
        if version < LATEST:
            raise _invalid_version(str(version))
        for name in _UNSUPPORTED_FIELDS:
            if body.get(name):
                raise unsupported(f"the field {name}")
        return schema, Wanted(schema_id if schema_id >= 0 else None, version or None)


def unsupported(what: str) -> RestError:
    return RestError(Code.NOT_PERMITTED, f"This registry does not support {what}")


def _invalid_version(text: str) -> RestError:
    allowed = f"A version is a number from 1 to {MAX_INT}, or 'latest'"
    return RestError(Code.INVALID_VERSION, f"The specified version {text[:40]!r} is not a valid version id. {allowed}")


def integer(text: str) -> int | None:
    """Parse a 32-bit decimal number. Returns None for any other text."""
    digits = text.removeprefix("-")
    return int(text) if len(digits) <= 10 and digits.isascii() and digits.isdigit() and int(digits) <= MAX_INT else None


def _check_extent(body: Json) -> None:
    """Refuse a body that is too deep or too large, or has a number that is not finite.

    Metadata and rules are stored, so every instance must be able to read them back.
    """
    level: list[Any] = [body]
    count = 0
    for _ in range(MAX_BODY_DEPTH):
        groups = [each.values() if isinstance(each, dict) else each for each in level if isinstance(each, dict | list)]
        count += sum(map(len, groups))
        if count > MAX_BODY_VALUES:
            raise RestError(Code.BODY_TOO_LARGE, f"The body has more than {MAX_BODY_VALUES} values")
        level = [each for group in groups for each in group]
        if any(isinstance(each, float) and each - each != 0 for each in level):
            raise RestError(Code.BAD_REQUEST, "The body is not valid JSON: a number is not finite")
    if level:
        raise RestError(Code.BAD_REQUEST, f"The body is nested more than {MAX_BODY_DEPTH} levels deep")
