"""The audit lines of the registry's writes. The instance that stores a change, or refuses it, writes its line."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from odradek.registry.errors import RestError
from odradek.registry.names import qualified, split
from odradek.registry.rest.api import Route
from odradek.registry.rest.calls import Call
from odradek.registry.rest.writes import NotForMeError
from odradek.reporting.audit import NO_ERROR, Change


def changes_of(route: Route, call: Call, error: RestError | None) -> Iterator[Change]:
    """The change of a write that has ended, unless it had no effect or was left to another instance."""
    is_gone = error is not None and error.status == 404 and call.method == "DELETE"
    if is_gone or isinstance(error, NotForMeError) or (error is None and call.written is None):
        return
    scope = qualified(call.context, call.path.get("subject", ""))
    resource = "subject" if split(scope)[1] else "context" if scope else "registry"
    details: dict[str, Any] = {"version": call.path.get("version")}
    if call.method == "DELETE":
        details["permanent"] = call.query.get("permanent", "").lower() == "true" or None
    if call.written is not None:
        details |= _details(call.method, call.written.response, details["version"])
    yield Change(route.action, resource, scope, NO_ERROR if error is None else error.code.name, details)


def _details(method: str, response: Any, version: str | None) -> dict[str, Any]:
    """What the response adds. Schemas, metadata and rules are left out, since they are long and may hold secrets."""
    if method == "POST":
        return {"version": response.get("version"), "id": response.get("id")}
    if method == "PUT":
        return {"set": {name: "(hidden)" if isinstance(each, dict) else each for name, each in response.items()}}
    return {"version": response} if version else {"versions": response} if isinstance(response, list) else {}
