"""Turns HTTP requests into calls of the API, and results and errors into responses."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from typing import Any
from urllib.parse import unquote_to_bytes

from aiohttp import web
from aiohttp.http import HttpProcessingError

from odradek.network.dns_rebinding import is_own_host
from odradek.registry.access import Caller, Logins
from odradek.registry.errors import Code, RestError
from odradek.registry.formats.values import InvalidSchemaError, SchemaTooLargeError, UnavailableError
from odradek.registry.names import DEFAULT_CONTEXT
from odradek.registry.records import compact
from odradek.registry.rest.api import ROUTES, Api, Route, Text
from odradek.registry.rest.audit import changes_of
from odradek.registry.rest.calls import MAX_BODY_BYTES, Call
from odradek.registry.rest.metrics import METRICS_TYPE, Metrics
from odradek.registry.rest.peers import FORWARDED, Relayed
from odradek.registry.store import Store
from odradek.reporting.audit import Actor, AuditLog

logger = logging.getLogger("registry.rest.web")

CONTENT_TYPE = "application/vnd.schemaregistry.v1+json"
REQUEST_TIMEOUT_S = 30
MAX_PENDING = 512
"""Requests other than GET that are in progress."""
MAX_PENDING_BYTES = 64 << 20
"""Their bodies together."""

_ANYBODY = Caller()
_BY_LENGTH: dict[int, list[tuple[list[str], Route]]] = {}
for _route in ROUTES:
    _pattern = _route.pattern.split("/")
    _BY_LENGTH.setdefault(len(_pattern), []).append((_pattern, _route))


class Front:
    """The handler of aiohttp's low-level server. Without `logins`, everybody may do everything.

    With `hosts`, a request must call the server by one of these names, `localhost` or an address.
    """

    def __init__(
        self,
        api: Api,
        store: Store,
        logins: Logins | None,
        metrics: Metrics,
        hosts: Collection[str] | None,
        audit: AuditLog,
    ) -> None:
        self._api = api
        self._store = store
        self._logins = logins
        self._metrics = metrics
        self._hosts = hosts
        self._audit = audit
        self._pending = self._pending_bytes = 0

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        host = request.headers.get("Host")  # a browser always sends it, a load balancer's health check may not
        if host and self._hosts is not None and not is_own_host(host, self._hosts):
            text = "The registry is not served under this host name; add the name with --allowed-host"
            return _failure(RestError(Code.MISDIRECTED, text))
        if request.rel_url.raw_path == "/metrics" and request.method in ("GET", "HEAD"):
            return web.Response(body=self._metrics.page(), headers={"Content-Type": METRICS_TYPE})
        loop = asyncio.get_running_loop()
        start_s = loop.time()
        response = await self._response(request)
        self._metrics.count(request.method, response.status, loop.time() - start_s)
        return response

    async def _response(self, request: web.BaseRequest) -> web.Response:
        try:
            result = await self._result(request)
        except Exception as error:
            return _failure(_as_rest_error(error))
        if isinstance(result, Relayed):
            return web.Response(status=result.status, body=result.body, content_type=CONTENT_TYPE)
        text = result.text if isinstance(result, Text) else compact(result)
        return web.Response(body=text.encode(errors="replace"), content_type=CONTENT_TYPE)

    async def _result(self, request: web.BaseRequest) -> Any:
        url, headers, method = request.rel_url, request.headers, request.method.replace("HEAD", "GET")
        if url.raw_path == "/health" and method == "GET":
            return self._health()
        authorization = headers.get("Authorization", "") if self._logins else ""
        caller = await self._logins.caller(authorization) if self._logins else _ANYBODY
        route, context, path = _find(method, url.raw_path)
        target, meant_for = url.raw_path_qs, headers.get(FORWARDED)
        sender = request.remote or "", headers.get("User-Agent", ""), headers.get("X-Forwarded-For", "")
        call = Call(
            method, target, context, path, url.query, b"", authorization, meant_for, caller, request.transport,
            Actor(caller.principal, *sender),
        )  # fmt: skip
        if url.query:
            call.check_parameters()
        if method == "GET":
            return await self._read(route, call)
        if "Origin" in headers:
            raise RestError(Code.FORBIDDEN, "A web page may not change or search the registry")
        if self._pending >= MAX_PENDING:
            raise _busy()
        self._pending += 1
        body = bytearray()
        try:
            await self._receive(request, body)
            call.raw_body = bytes(body)
            if route.action:
                return await self._write(route, call)
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                return await self._read(route, call)
        finally:
            self._pending -= 1
            self._pending_bytes -= len(body)

    async def _write(self, route: Route, call: Call) -> Any:
        """Carry out a write, and leave its audit line."""
        error = None
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                return await route.handler(self._api, call)
        except Exception as failure:
            error = _as_rest_error(failure)
            raise error from None
        finally:
            self._audit.record(call.actor, changes_of(route, call, error))

    async def _read(self, route: Route, call: Call) -> Any:
        """Serve a read, and catch up with the topic if it misses.

        Another instance may have acknowledged what this one has not read yet, so a miss is tried again.
        """
        try:
            return await route.handler(self._api, call)
        except RestError as error:
            if not error.may_be_stale or self._store.lost is not None:
                raise
        await self._store.catch_up()
        call.is_current = True
        return await route.handler(self._api, call)

    async def _receive(self, request: web.BaseRequest, body: bytearray) -> None:
        too_large = RestError(Code.BODY_TOO_LARGE, f"The body exceeds {MAX_BODY_BYTES} bytes")
        if (request.content_length or 0) > MAX_BODY_BYTES:
            raise too_large
        if request.body_exists and not request.content_type.endswith(("json", "application/octet-stream")):
            raise RestError(Code.UNSUPPORTED_MEDIA_TYPE, f"The content type must be {CONTENT_TYPE} or application/json")
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                if request.headers.get("Expect", "").lower() == "100-continue":
                    await request.writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
                    request.writer.output_size = 0
                async for chunk in request.content.iter_any():
                    body += chunk
                    self._pending_bytes += len(chunk)
                    if len(body) > MAX_BODY_BYTES:
                        raise too_large
                    if self._pending_bytes > MAX_PENDING_BYTES:
                        raise _busy()
        except TimeoutError:
            raise RestError(Code.REQUEST_TIMEOUT, "The body did not arrive in time") from None
        except (HttpProcessingError, web.RequestPayloadError, OSError):
            raise RestError(Code.BAD_REQUEST, "The body is incomplete or malformed") from None

    def _health(self) -> dict[str, Any]:
        store = self._store
        if store.lost is not None:
            raise RestError(Code.NOT_READY, store.lost)
        return {"status": "ready", "instance": store.me.instance, "writer": store.is_writer}


def without_requests(record: logging.LogRecord) -> bool:
    """A filter for aiohttp's log, which quotes malformed header lines. They may hold a password."""
    return not (record.exc_info and isinstance(record.exc_info[1], HttpProcessingError | web.RequestPayloadError))


def _find(method: str, raw_path: str) -> tuple[Route, str, dict[str, str]]:
    """The route, the context and the path's variables. Segments are decoded singly, since a subject may hold `/`."""
    try:
        segments = [unquote_to_bytes(each).decode() for each in raw_path.strip("/").split("/")]
    except UnicodeError:
        raise RestError(Code.BAD_REQUEST, "The path is not UTF-8") from None
    context = DEFAULT_CONTEXT
    if len(segments) > 2 and segments[0] == "contexts":
        context, segments = "." + segments[1].strip(":").removeprefix("."), segments[2:]
    is_known = False
    for pattern, route in _BY_LENGTH.get(len(segments), ()):
        variables = {}
        for expected, segment in zip(pattern, segments, strict=True):
            if segment and expected.startswith("{"):
                variables[expected[1:-1]] = segment
            elif expected != segment:
                break
        else:
            if route.method == method:
                return route, context, variables
            is_known = True
    if is_known:
        raise RestError(Code.METHOD_NOT_ALLOWED, "HTTP 405 Method Not Allowed")
    raise RestError(Code.NO_ROUTE, "HTTP 404 Not Found")


def _busy() -> RestError:
    return RestError(Code.TOO_MANY_REQUESTS, "Too many requests are in progress")


def _as_rest_error(error: Exception) -> RestError:
    if isinstance(error, RestError):
        return error
    if isinstance(error, SchemaTooLargeError):
        return RestError(Code.SCHEMA_TOO_LARGE, f"Schema too large: {error}")
    if isinstance(error, InvalidSchemaError):
        return RestError(Code.INVALID_SCHEMA, f"Invalid schema: {error}")
    if isinstance(error, UnavailableError):
        return RestError(Code.TIMEOUT, f"Cannot parse schemas now: {error}")
    if isinstance(error, TimeoutError):
        return RestError(Code.TIMEOUT, f"The request took over {REQUEST_TIMEOUT_S} s; a write may still take effect")
    logger.error("a request failed unexpectedly", exc_info=error)
    return RestError(Code.INTERNAL, "Internal Server Error")


def _failure(error: RestError) -> web.Response:
    challenge = {"WWW-Authenticate": 'Basic realm="schema registry"'} if error.code is Code.UNAUTHORIZED else None
    body = compact({"error_code": error.code.value, "message": str(error)}).encode()
    return web.Response(status=error.status, body=body, content_type=CONTENT_TYPE, headers=challenge)
