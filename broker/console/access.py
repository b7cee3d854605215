"""Who may talk to the console at all, before anybody logs in, and the headers that bind a browser.

A page of another origin can make a browser send requests here, by a name that it has pointed at this address (DNS
rebinding) or by a form. So the Host header has to be one of ours, changes need a token that only our own page can read,
and what a browser itself says about where a request comes from is believed when it speaks against the request.
"""

from __future__ import annotations

import hmac
from collections.abc import Iterable
from http import HTTPStatus

from odradek.broker.monitoring.http.messages import HttpRequest
from odradek.network.dns_rebinding import is_loopback, is_own_host

OFF, LOOPBACK, ANYBODY = "off", "loopback", "any"
TOKEN_HEADER = "x-odradek-token"

SAFE_HEADERS = {
    "content-security-policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'",
    "x-frame-options": "DENY",
    "referrer-policy": "no-referrer",
    "cross-origin-opener-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
    "permissions-policy": "camera=(), geolocation=(), microphone=(), payment=(), usb=()",
}


class Problem(Exception):
    """What a page is told instead of an answer; `code` is for the page, the text for its reader."""

    def __init__(self, status: HTTPStatus, code: str, text: str) -> None:
        super().__init__(text)
        self.status = status
        self.code = code
        self.text = text


class Doorkeeper:
    """Lets requests in by where they come from and what they call this server."""

    def __init__(self, access: str, hosts: Iterable[str]) -> None:
        """Take the access mode, and the host names that are allowed besides `localhost` and addresses."""
        self._access = access
        self._hosts = {host.lower() for host in hosts}

    def check(self, request: HttpRequest) -> None:
        """Raises `Problem` for a request that has to stay outside."""
        if self._access != ANYBODY and not is_loopback(request.peer):
            text = "The console accepts only local connections; set odradek.console.access=any to allow others."
            raise Problem(HTTPStatus.FORBIDDEN, "remote", text)
        host = request.headers.get("host", "")
        if not self.knows(host):
            text = "The console is not served under this host name; add the name to odradek.console.hosts."
            raise Problem(HTTPStatus.MISDIRECTED_REQUEST, "host", text)

    def knows(self, host: str) -> bool:
        """Whether a Host header is ours."""
        return is_own_host(host, self._hosts)


def is_https(request: HttpRequest) -> bool:
    """Whether a POST comes from a page that a proxy serves with TLS."""
    return request.headers.get("origin", "").startswith("https://")


def check_post(request: HttpRequest, token: str) -> None:
    """Raise `Problem` unless a request that changes something, or takes long, comes from our own page."""
    origin, site = request.headers.get("origin"), request.headers.get("sec-fetch-site")
    # A TLS proxy may rewrite the Host header. Over HTTPS, a browser says itself whether the origin is the same.
    is_vouched = site is not None and is_https(request)
    foreign = origin is not None and not is_vouched and origin.partition("://")[2] != request.headers.get("host", "")
    given = request.headers.get(TOKEN_HEADER, "")
    if foreign or site not in (None, "same-origin") or not hmac.compare_digest(given.encode(), token.encode()):
        raise Problem(HTTPStatus.FORBIDDEN, "token", "The page has expired or comes from another site: reload it.")
