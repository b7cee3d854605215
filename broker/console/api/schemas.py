"""The console's endpoints for schemas. The user's ACLs apply by the rule of docs/registry/security.md."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from odradek.broker.console.access import SAFE_HEADERS, Problem
from odradek.broker.console.question import Question, refused
from odradek.broker.console.schemas.reasons import Owners, UnknownSchema
from odradek.broker.console.schemas.worker import DEADLINE_MS
from odradek.broker.monitoring.http.messages import JSON, HttpRequest, HttpResponse
from odradek.client.admin.permissions import DESCRIBE, authorized_operations
from odradek.schemas.identity import MAX_REGISTRY_ID, split
from odradek.schemas.registry.subjects import acl_topic, context_of

if TYPE_CHECKING:
    from odradek.broker.console.room import Console, Reader
    from odradek.broker.console.schemas.worker import SchemaWorker
    from odradek.network.client.cluster_client import ClusterClient

_MAX_SUBJECT = 4096
_STATUSES = {
    "process": HTTPStatus.SERVICE_UNAVAILABLE,
    "missing": HTTPStatus.NOT_FOUND,
    "registry": HTTPStatus.BAD_GATEWAY,
    "record": HTTPStatus.BAD_REQUEST,
    "schema": HTTPStatus.BAD_REQUEST,
}


class Schemas:
    """Serves subjects and schemas, as far as the user may see them. Without an authorizer, that is all of them."""

    def __init__(self, worker: SchemaWorker, *, has_authorizer: bool) -> None:
        self._worker = worker
        self.has_authorizer = has_authorizer
        self._turn = asyncio.Lock()

    def add_to(self, console: Console) -> None:
        console.add("subjects", lambda request: self._handle(console, self._subjects, request))
        console.add("subject", lambda request: self._handle(console, self._subject, request))

    def encode(self, client: ClusterClient, question: Question, part: str, text: str) -> bytes:
        """The JSON text of a key or value, encoded with the subject that the question names for it."""
        arguments = {
            "subject": self._allowed_subject(client, question, f"{part}_subject"),
            "version": _version(question, f"{part}_version"),
            "message": question.text(f"{part}_message", "") or None,
        }
        try:
            return bytes.fromhex(self._call(client, "encode", text=text, **arguments))
        except Problem as problem:
            start = f"The {part} " if problem.code == "record" else f"The {part} cannot be encoded: "
            raise Problem(problem.status, problem.code, start + problem.text) from None

    def owners(self, client: ClusterClient, frames: Sequence[bytes]) -> list[Owners]:
        """For each frame, the subjects of its schema, and whether the user may decode data with it."""
        try:
            owners = self._call(client, "owners", frames=[each.hex() for each in frames])
        except Problem as problem:
            return [Owners(refusal=problem.text)] * len(frames)
        named = [subject for each in owners if each for subject in (*each["subjects"], *each["references"])]
        allowed = self._allowed(client, named)

        def refusal(number: int, found: Any) -> str | None:
            if found is None:
                return UnknownSchema(f"the registry has no schema {number}")
            if self.has_authorizer and allowed.isdisjoint(found["subjects"]):
                return f"you are not authorized to describe a subject that has schema {number}"
            if not allowed.issuperset(found["references"]):
                return f"you are not authorized to describe a subject that schema {number} refers to"
            return None if found["error"] is None else str(found["error"])

        return [
            Owners(found and found["subjects"], refusal(split(frame)[0], found))
            for frame, found in zip(frames, owners, strict=True)
        ]

    async def _handle(self, console: Console, reader: Reader, request: HttpRequest) -> HttpResponse:
        """Answer a request about schemas, one at a time.

        Requests wait here, not in the console's few threads, which a slow registry would otherwise occupy.
        """
        session = console.session_of(request)
        try:
            async with asyncio.timeout(DEADLINE_MS / 1000):
                await self._turn.acquire()
        except TimeoutError:
            raise Problem(HTTPStatus.SERVICE_UNAVAILABLE, "busy", "The schema registry responds too slowly.") from None
        try:
            content = await console.ask(session, reader, Question(request.query))
        finally:
            self._turn.release()
        return HttpResponse(HTTPStatus.OK, JSON, content, SAFE_HEADERS)

    def _subjects(self, client: ClusterClient, _question: Question) -> Any:
        allowed = self._allowed(client, self._call(client, "subjects"))
        return {"subjects": [[each, _topic_of(each)] for each in sorted(allowed)]}

    def _subject(self, client: ClusterClient, question: Question) -> Any:
        subject = self._allowed_subject(client, question, "name")
        against = None if question.is_null("against") else question.number("against", high=MAX_REGISTRY_ID)
        found = self._call(client, "show", subject=subject, version=_version(question, "version"), against=against)
        return {**found, "topic": _topic_of(subject)}

    def _allowed_subject(self, client: ClusterClient, question: Question, name: str) -> str:
        subject = question.text(name, maximum=_MAX_SUBJECT)
        if subject in (context_of(subject), ".", "..") or not subject.isprintable():
            raise refused(f"{subject!r} is not a valid subject.")
        if not self._allowed(client, [subject]):
            text = f"The subject {subject} needs Describe on the topic resource '{acl_topic(subject)}'."
            raise Problem(HTTPStatus.FORBIDDEN, "subject", text)
        return subject

    def _allowed(self, client: ClusterClient, subjects: Iterable[str]) -> set[str]:
        if not self.has_authorizer:
            return set(subjects)
        topics = {each: acl_topic(each) for each in subjects if len(each) <= _MAX_SUBJECT and each.isprintable()}
        operations = authorized_operations(client, sorted(set(topics.values())))[1] if topics else {}
        return {subject for subject, topic in topics.items() if operations[topic] >> DESCRIBE & 1}

    def _call(self, client: ClusterClient, call: str, **arguments: Any) -> Any:
        """The result of a call of `Catalog`. Its errors may quote schemas, so the permissions come first."""
        response = self._worker.ask({"call": call, **arguments})
        if not self._allowed(client, response["revealed"]).issuperset(response["revealed"]):
            text = "You are not authorized to describe a subject that this one refers to or is an alias of."
            raise Problem(HTTPStatus.FORBIDDEN, "subject", text)
        if "error" in response:
            raise Problem(_STATUSES[response["kind"]], response["kind"], response["error"])
        return response["result"]


def _version(question: Question, name: str) -> int | None:
    return None if question.is_null(name) else question.number(name, low=1, high=MAX_REGISTRY_ID)


def _topic_of(subject: str) -> str | None:
    """The topic whose keys or values a subject describes, by the default naming strategy."""
    name = subject.removeprefix(context_of(subject))
    return None if acl_topic(name) == name else acl_topic(name)
