"""Forwards writes to the instance that is the writer, for as long as it responds."""

from __future__ import annotations

import asyncio
import logging
import ssl
from typing import NamedTuple

import aiohttp
from yarl import URL

from odradek.network.inputs.json_text import parse_json
from odradek.registry.records import Writer
from odradek.registry.store import NotWriterError

logger = logging.getLogger("registry.rest.peers")

FORWARDED = "Odradek-Forwarded-To"
"""The header of a forwarded request. It names the instance for which the request is meant."""
PROBE_S = 2
"""A writer that takes longer to respond to a health check is replaced."""

_PROBE_BYTES = 4096
_FAILURES = (aiohttp.ClientError, OSError, ValueError)


class Relayed(NamedTuple):
    """The writer's response."""

    status: int
    body: bytes


class Peers:
    """Forwards requests to the writer.

    With `tls`, only writers at https addresses are contacted, because requests carry passwords.
    """

    def __init__(self, me: Writer, tls: ssl.SSLContext | None) -> None:
        self._me = me
        self._tls = tls
        # A kept connection that the writer has closed would make a deletion's outcome uncertain for no reason.
        connector = aiohttp.TCPConnector(ssl=tls or True, force_close=True, limit=0)
        self._session = aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar())

    async def close(self) -> None:
        await self._session.close()

    async def forward(self, writer: Writer, method: str, target: str, headers: dict[str, str], body: bytes) -> Relayed:
        """Send a request to the writer, and return its response. Raises NotWriterError if it has to be replaced."""
        if writer.url == self._me.url or not await self._is_alive(writer):
            raise NotWriterError
        sending = asyncio.create_task(self._send(writer, method, target, headers, body))
        try:
            while not (await asyncio.wait([sending], timeout=PROBE_S))[0]:
                if not await self._is_alive(writer):
                    raise NotWriterError(may_be_written=True)
            relayed = sending.result()
        finally:
            sending.cancel()
        if relayed is None or relayed.status >= 500:
            raise NotWriterError(may_be_written=relayed is None or relayed.status != 503)
        return relayed

    async def _send(
        self, writer: Writer, method: str, target: str, headers: dict[str, str], body: bytes
    ) -> Relayed | None:
        try:
            url, headers = URL(writer.url + target, encoded=True), headers | {FORWARDED: writer.instance}
            async with self._session.request(method, url, headers=headers, data=body, allow_redirects=False) as reply:
                return Relayed(reply.status, await reply.read())
        except _FAILURES as error:
            # The text of an error may quote the request's headers.
            logger.warning("forwarding to the writer at %s failed: %s", writer.url, type(error).__name__)
            return None

    async def _is_alive(self, writer: Writer) -> bool:
        """Whether that very instance responds. Another server may have taken its port."""
        try:
            if self._tls is not None and not writer.url.startswith("https://"):
                raise ValueError("it does not use TLS")
            async with (
                asyncio.timeout(PROBE_S),
                self._session.get(f"{writer.url}/health", allow_redirects=False) as reply,
            ):
                health = parse_json(await reply.content.read(_PROBE_BYTES))
            if not isinstance(health, dict) or health.get("instance") != writer.instance:
                raise ValueError("another process has its address")
        except _FAILURES as error:
            logger.warning("the writer at %s is unreachable: %s", writer.url, str(error) or "no response in time")
            return False
        return True
