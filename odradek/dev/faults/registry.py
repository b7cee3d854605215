"""Applies the fault rules of `REGISTRY` to the requests of a development cluster's schema registry."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from pathlib import Path

from aiohttp import web

from odradek.dev.faults.rules import REGISTRY, Rule, RuleFile
from odradek.network.version import SOFTWARE_NAME

logger = logging.getLogger("dev.faults.registry")

Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


def with_faults(directory: Path, handle: Handler) -> Handler:
    """Wrap the registry's handler so that it obeys the fault rules.

    The requests of the console and of Odradek's commands are never hit.
    """
    rules = RuleFile(directory)

    async def gate(request: web.BaseRequest) -> web.StreamResponse:
        is_own = request.headers.get("User-Agent", "").startswith(f"{SOFTWARE_NAME}/")
        active = [] if is_own else [each for each in rules.rules() if each.api == REGISTRY and each.is_active]
        rule = next((each for each in active if rules.hit(each.id)), None)
        if rule is None:
            return await handle(request)
        logger.info("fault %d (%s) hits a %s request", rule.id, rule, request.method)
        response = await handle(request) if rule.applied else None
        await asyncio.sleep(rule.delay or 0)
        if rule.disconnect and request.transport is not None:
            request.transport.abort()
        if rule.disconnect or rule.error is not None:
            return _failure(rule)
        return await handle(request) if response is None else response

    return gate


def _failure(rule: Rule) -> web.Response:
    status = HTTPStatus(int(rule.error or HTTPStatus.SERVICE_UNAVAILABLE))
    body = {"error_code": status.value, "message": f"{status.phrase} (an injected fault)"}
    return web.json_response(body, status=status, content_type="application/vnd.schemaregistry.v1+json")
