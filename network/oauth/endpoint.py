"""A token from an identity provider's token endpoint, by client credentials (RFC 6749, section 4.4; KIP-768).

Tried again where that may help, with a wait that doubles, until `sasl.login.retry.backoff.max.ms` have passed since the
first try, as in Kafka. Of what the endpoint answers nothing is told but the status and the error codes of the RFC.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING
from urllib.parse import quote_plus

from odradek.network.http_client import Answer, Timeouts, basic_credentials, post
from odradek.network.inputs.json_text import parse_json
from odradek.network.oauth.access_token import NoTokenNow, TokenError
from odradek.network.oauth.keys import shown
from odradek.timer.backoff import Backoff
from odradek.timer.clock import pause

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

# Statuses at which another try may help, beside those of 500 and above.
_PASSING = frozenset({408, 425, 429})
_FINAL = frozenset({501, 505})
_GOOD = frozenset({200, 201})
_ERRORS = frozenset({"invalid_request", "invalid_client", "invalid_grant", "unauthorized_client",
                     "unsupported_grant_type", "invalid_scope"})  # fmt: skip


@dataclass(frozen=True, slots=True)
class ClientCredentials:
    """Who asks for what. `urlencoded`: as RFC 6749 wants it in the header (KIP-1025)."""

    client_id: str
    secret: str = field(repr=False)
    scope: str | None = None
    urlencoded: bool = False

    @property
    def authorization(self) -> str:
        pair = (self.client_id, self.secret)
        return basic_credentials(*(map(quote_plus, pair) if self.urlencoded else pair))

    @property
    def body(self) -> bytes:
        scope = f"&scope={quote_plus(self.scope)}" if self.scope else ""
        return f"grant_type=client_credentials{scope}".encode()


class TokenEndpoint:
    """Fetches tokens from an identity provider by client credentials. Times are milliseconds."""

    def __init__(
        self,
        url: str,
        credentials: ClientCredentials,
        context: Callable[[], ssl.SSLContext] | None,
        timeouts: Timeouts,
        backoff_ms: tuple[int, int],
        clock: Clock,
    ) -> None:
        """Create a client of the endpoint at `url`.

        `context` is asked for each connection, and there for `https:`; `backoff_ms` is the first wait, and how long all
        tries together may take before the last begins.
        """
        self._url = url
        self._name = f"the token endpoint {shown(url)}"
        self._credentials = credentials
        self._context = context
        self._timeouts = timeouts
        self._backoff_ms = backoff_ms
        self._clock = clock

    def fetch(self) -> str:
        """The token's text. Raises `NoTokenNow`, and `TokenError` where another try is of no use."""
        backoff = Backoff(*self._backoff_ms)
        deadline, wait = self._clock.monotonic_ms() + backoff.limit, 0
        while True:
            try:
                return self._ask()
            except NoTokenNow:
                left = deadline - self._clock.monotonic_ms()
                if left <= 0:
                    raise
            wait = backoff.following(wait)
            pause(self._clock, min(wait, left))

    def _ask(self) -> str:
        headers = {
            "Accept": "application/json",
            "Authorization": self._credentials.authorization,
            "Cache-Control": "no-cache",
            "Content-Type": "application/x-www-form-urlencoded",
        }
        try:
            tls = None if self._context is None else self._context()
            answer = post(self._url, headers, self._credentials.body, tls, self._timeouts, self._clock)
        except ssl.SSLCertVerificationError as error:
            raise TokenError(f"{self._name} is not trusted: {error.verify_message}") from None
        except (OSError, ValueError) as error:
            raise NoTokenNow(f"{self._name} does not respond: {error}") from None
        if answer.status not in _GOOD:
            why = f"{self._name} returned HTTP {answer.status}{_reason(answer)}"
            final = answer.status in _FINAL or (answer.status < 500 and answer.status not in _PASSING)
            raise TokenError(why) if final else NoTokenNow(why)
        if _is_truncated(answer):
            raise NoTokenNow(f"{self._name} sent a truncated response")
        found = _object(answer).get("access_token")
        if not isinstance(found, str) or not found.strip():
            raise TokenError(f"{self._name} returned no access_token")
        return found.strip()


def _is_truncated(answer: Answer) -> bool:
    """Whether the body is empty, or a JSON object without its end.

    A response without Content-Length ends with its connection, so only its content shows that it was cut off.
    """
    body = answer.body.strip()
    return not body or (body.startswith(b"{") and not body.endswith(b"}"))


def _object(answer: Answer) -> dict[str, object]:
    try:
        found = parse_json(answer.body)
    except ValueError:
        return {}
    return found if isinstance(found, dict) else {}


def _reason(answer: Answer) -> str:
    code = _object(answer).get("error")
    return f" ({code})" if isinstance(code, str) and code in _ERRORS else ""
