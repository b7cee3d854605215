"""The console as the HTTP server knows it: one handler for every path under `/console`."""

from __future__ import annotations

import contextlib
import hashlib
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from http import HTTPStatus
from importlib.resources import files
from importlib.resources.abc import Traversable
from typing import TYPE_CHECKING, Any

from odradek.broker.console.access import SAFE_HEADERS, Doorkeeper, Problem, check_post, is_https
from odradek.broker.console.clients import CLIENT_ID
from odradek.broker.console.question import Question
from odradek.broker.console.sessions import Failures, Session, Sessions, cookie_name, cookie_of, set_cookie
from odradek.broker.console.words import problem_of
from odradek.broker.monitoring.http.messages import JSON, HttpRequest, HttpResponse, text_response
from odradek.client.errors import CommandError
from odradek.network.client.cluster_client import acting_for
from odradek.network.client.connection_pool import UnsupportedVersion
from odradek.network.protocol.errors import ApiError, ProtocolError
from odradek.network.server.connections.connection_info import ANONYMOUS
from odradek.network.socket_wrappers import AuthenticationFailed, ConnectionFailed
from odradek.reporting.audit import Actor, forwarded_for

if TYPE_CHECKING:
    from odradek.broker.console.calls import Calls
    from odradek.broker.console.clients import Clients
    from odradek.network.client.cluster_client import ClusterClient
    from odradek.network.sasl.mechanism import Credential
    from odradek.platform.chance import Chance
    from odradek.timer.clock import Clock

logger = logging.getLogger("broker.console.room")

_TYPES = {
    "html": "text/html; charset=utf-8",
    "js": "text/javascript; charset=utf-8",
    "css": "text/css; charset=utf-8",
    "svg": "image/svg+xml",
}
_PAGE = "index.html"

ROOT = "/console"
_API = "/console/api/"

Reader = Callable[["ClusterClient", Question], Any]
"""Runs aside from the event loop, may block, and returns what becomes JSON."""
Facts = Callable[[], dict[str, Any]]


class StaticFiles:
    """The console's static files, by path below `/console/`. The empty path is the page."""

    def __init__(self) -> None:
        self._files: dict[str, tuple[bytes, str, str]] = {}
        self._add(files("odradek.broker.console") / "static", "")

    def _add(self, folder: Traversable, prefix: str) -> None:
        for entry in folder.iterdir():
            if entry.is_dir():
                self._add(entry, f"{prefix}{entry.name}/")
            elif (kind := _TYPES.get(entry.name.rpartition(".")[2])) is not None:
                content = entry.read_bytes()
                tag = f'"{hashlib.sha256(content).hexdigest()[:32]}"'
                self._files[prefix + entry.name] = content, kind, tag

    def answer(self, request: HttpRequest, path: str) -> HttpResponse | None:
        """The file, or that the browser's copy is still right; None if there is no such file."""
        found = self._files.get(path or _PAGE)
        if found is None:
            return None
        content, kind, tag = found
        headers = {**SAFE_HEADERS, "etag": tag, "cache-control": "no-cache"}
        if request.headers.get("if-none-match") == tag:
            return HttpResponse(HTTPStatus.NOT_MODIFIED, kind, b"", headers)
        return HttpResponse(HTTPStatus.OK, kind, content, headers)


class Console:
    """Doors, sessions and the table of questions. Its methods run on the HTTP server's event loop."""

    def __init__(
        self,
        doorkeeper: Doorkeeper,
        clients: Clients,
        calls: Calls,
        clock: Clock,
        chance: Chance,
        facts: Facts,
        gets: Mapping[str, Reader],
        posts: Mapping[str, Reader],
    ) -> None:
        """Set up the console's routes.

        `facts` tells what everybody may know of this broker. `gets` are the questions in an address; `posts` are those
        that come with a body, and changes.
        """
        self._doorkeeper = doorkeeper
        self._clients = clients
        self._calls = calls
        self._clock = clock
        self._facts = facts
        self._gets = gets
        self._posts = posts
        self._static: StaticFiles | None = None
        self._sessions = Sessions(clock, chance, lambda client: calls.submit(client.close))
        self.revoke = self._sessions.revoke
        self._failures = Failures(clock)
        self._shared: Session | None = None
        self._closers: list[Callable[[], None]] = []
        self._specials: dict[str, Callable[[HttpRequest], Awaitable[HttpResponse]]] = {
            "session": self._session,
            "login": self._login,
            "logout": self._logout,
        }

    def add(self, name: str, handler: Callable[[HttpRequest], Awaitable[HttpResponse]]) -> None:
        """Answer `GET /console/api/NAME` with a handler that looks after sessions itself, by `session_of`."""
        self._specials[name] = handler

    def on_close(self, close: Callable[[], None]) -> None:
        """Call this in `close`, before waiting for the calls that still run."""
        self._closers.append(close)

    async def handle(self, request: HttpRequest) -> HttpResponse:
        """Answer a request for any path that is no route of the server: the page, a file, the API or a 404."""
        if request.path != ROOT and not request.path.startswith(f"{ROOT}/"):
            return text_response(HTTPStatus.NOT_FOUND, "nothing is served at this path; the console is at /console/")
        try:
            self._doorkeeper.check(request)
            if request.path.startswith(_API):
                return await self._answer(request, request.path.removeprefix(_API))
            return self._page(request)
        except Problem as problem:
            return _json(problem.status, {"error": problem.code, "text": problem.text})

    def close(self) -> None:
        """Close the clients of all sessions."""
        self._sessions.close()
        if self._shared is not None:
            self._shared.client.close()
        for close in self._closers:
            close()
        self._calls.close()

    def session_of(self, request: HttpRequest) -> Session:
        """Whose request it is. Raises `Problem` for nobody's."""
        if not self._clients.needs_login:
            if self._shared is None:
                now = self._clock.monotonic_ms()
                token = self._sessions.random_text()
                self._shared = Session(None, self._clients.anonymous(), token, now, now)
            return self._shared
        session = self._sessions.find(_session_id(request))
        if session is None:
            raise Problem(HTTPStatus.UNAUTHORIZED, "login", "Log in to see the cluster.")
        return session

    async def ask(self, session: Session, reader: Reader, question: Question) -> bytes:
        """JSON of what a reader says. Raises `Problem` for what goes wrong on the way."""

        def call() -> bytes:
            with acting_for(question.asker.forwarded_for if question.asker else ""):
                return json.dumps(reader(session.client, question), separators=(",", ":")).encode()

        try:
            return await self._calls.run(call)
        except AuthenticationFailed:
            session.is_revoked = True
            text = "Your user name or password is no longer accepted: log in again."
            raise Problem(HTTPStatus.UNAUTHORIZED, "login", text) from None
        except (ConnectionFailed, OSError) as error:
            raise _unavailable(error) from None
        except CommandError as error:
            raise Problem(HTTPStatus.CONFLICT, "refused", str(error)) from None
        except ApiError as error:
            raise problem_of(error.code, error.message) from None
        except (UnsupportedVersion, ProtocolError) as error:
            raise Problem(HTTPStatus.BAD_GATEWAY, "protocol", str(error)) from None

    def _page(self, request: HttpRequest) -> HttpResponse:
        if request.path == ROOT:
            moved = {**SAFE_HEADERS, "location": f"{ROOT}/"}
            return HttpResponse(HTTPStatus.MOVED_PERMANENTLY, JSON, b"", moved)
        self._static = self._static or StaticFiles()
        found = self._static.answer(request, request.path.removeprefix(f"{ROOT}/"))
        if found is None:
            raise Problem(HTTPStatus.NOT_FOUND, "path", "There is no such file.")
        return found

    async def _answer(self, request: HttpRequest, name: str) -> HttpResponse:
        special = self._specials.get(name)
        if special is not None:
            return await special(request)
        if (reader := self._gets.get(name)) is not None:
            session, question = self.session_of(request), Question(request.query)
        elif (reader := self._posts.get(name)) is not None:
            if request.method != "POST":
                raise Problem(HTTPStatus.METHOD_NOT_ALLOWED, "method", "This endpoint requires POST.")
            session, question = self.session_of(request), Question.of_body(request.body)
            check_post(request, session.token)
            principal = ANONYMOUS if session.user is None else f"User:{session.user}"
            browser = forwarded_for(request.headers.get("x-forwarded-for", ""), request.peer)
            question.asker = Actor(principal, request.peer, CLIENT_ID, browser)
        else:
            raise Problem(HTTPStatus.NOT_FOUND, "path", "There is no such API endpoint.")
        return HttpResponse(HTTPStatus.OK, JSON, await self.ask(session, reader, question), SAFE_HEADERS)

    async def _session(self, request: HttpRequest) -> HttpResponse:
        """Who is there, and the token of changes: for our own page, as no other can read an answer from here."""
        facts: dict[str, Any] = {"needs_login": self._clients.needs_login, "user": None}
        try:
            session = self.session_of(request)
        except Problem as problem:
            if problem.code != "login":
                raise
            return _json(HTTPStatus.OK, {**facts, "in": False})
        return _json(
            HTTPStatus.OK, {**facts, "in": True, "user": session.user, "token": session.token, **self._facts()}
        )

    async def _login(self, request: HttpRequest) -> HttpResponse:
        """Log a user in by trying the name and password on the cluster itself.

        The page sends them as JSON, which no form can.
        """
        check_post(request, "")
        if request.method != "POST" or not request.headers.get("content-type", "").startswith("application/json"):
            raise Problem(HTTPStatus.BAD_REQUEST, "method", "A login request must be sent as JSON.")
        if not self._clients.needs_login:
            raise Problem(HTTPStatus.BAD_REQUEST, "login", "This console does not require a login.")
        if self._failures.too_many(request.peer):
            raise Problem(HTTPStatus.TOO_MANY_REQUESTS, "failures", "Too many logins have failed: wait a minute.")
        question = Question.of_body(request.body)
        user, password = question.text("user"), question.text("password")
        candidates = self._clients.of_user(user, password)
        credential = await self._logged_in(candidates)
        if credential is None:
            self._failures.note(request.peer)
            logger.info("a login to the console from %s has failed", request.peer)
            raise Problem(HTTPStatus.UNAUTHORIZED, "credentials", "Incorrect user name or password.")
        self._sessions.end(_session_id(request))
        session_id = self._sessions.open(user, candidates[credential], credential)
        cookie = set_cookie(_cookie_name(request), session_id, is_secure=is_https(request))
        return _json(HTTPStatus.OK, {"in": True}, {"set-cookie": cookie})

    async def _logged_in(self, candidates: Mapping[Credential, ClusterClient]) -> Credential | None:
        """The first that is let in; the others are closed."""
        found: Credential | None = None
        try:
            for credential, client in candidates.items():
                with contextlib.suppress(AuthenticationFailed):
                    await self._calls.run(partial(client.metadata, []))
                    found = credential
                    return credential
        except (ConnectionFailed, OSError, ApiError) as error:
            raise _unavailable(error) from None
        finally:
            for credential, client in candidates.items():
                if credential != found:
                    self._calls.submit(client.close)
        return None

    async def _logout(self, request: HttpRequest) -> HttpResponse:
        check_post(request, self.session_of(request).token)
        self._sessions.end(_session_id(request))
        return _json(HTTPStatus.OK, {"in": False}, {"set-cookie": set_cookie(_cookie_name(request), "")})


def _unavailable(error: Exception) -> Problem:
    return Problem(HTTPStatus.SERVICE_UNAVAILABLE, "unavailable", f"The cluster does not respond: {error}")


def _cookie_name(request: HttpRequest) -> str:
    return cookie_name(request.headers.get("host", ""))


def _session_id(request: HttpRequest) -> str:
    return cookie_of(request.headers.get("cookie", ""), _cookie_name(request))


def _json(status: HTTPStatus, value: object, headers: Mapping[str, str] | None = None) -> HttpResponse:
    content = json.dumps(value, separators=(",", ":")).encode()
    return HttpResponse(status, JSON, content, {**SAFE_HEADERS, **(headers or {})})
