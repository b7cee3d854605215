"""Where a client's OAUTHBEARER token comes from, by the keys of Kafka's clients: `sasl.login.callback.handler.class`.

Kafka's `OAuthBearerLoginCallbackHandler` takes it from `sasl.oauthbearer.token.endpoint.url`: by client credentials
(`clientId`, `clientSecret`, `scope` among the options of the login module) from a server, or from a `file:`, which is
read again whenever a new token is due. Options `extension_NAME` are sent beside the token, options `ssl.*` are those of
the connection to the server.

`package.module:Class` names a Python class. It is made without arguments, then `configure(mechanism, options)` is
called if there is such a method, with the options of the login module. When a token is due it is asked `token()`, which
gives the text of a JSON web token, or an `odradek.network.oauth.access_token.AccessToken`. What it raises fails the
login.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote, urlsplit

from odradek.network.http_client import Timeouts
from odradek.network.inputs.plugins import load_class
from odradek.network.inputs.small_file import read_small
from odradek.network.inputs.text_files import TextError, decode
from odradek.network.oauth.access_token import MAX_BYTES, AccessToken, NoTokenNow, TokenError, read_token
from odradek.network.oauth.endpoint import ClientCredentials, TokenEndpoint
from odradek.network.oauth.kept_token import Fetch, KeptToken, read_rules
from odradek.network.oauth.keys import HANDLER, HEADER_URLENCODE, SUBJECT_CLAIM, URL, is_readable, shown
from odradek.network.sasl.jaas import JaasError
from odradek.network.sasl.oauthbearer import check_extensions
from odradek.network.tls.client import https_context

if TYPE_CHECKING:
    from odradek.timer.clock import Clock

logger = logging.getLogger("network.oauth.login")

_PACKAGE = "org.apache.kafka.common.security.oauthbearer"
ENDPOINT_HANDLERS = (
    f"{_PACKAGE}.OAuthBearerLoginCallbackHandler",
    f"{_PACKAGE}.secured.OAuthBearerLoginCallbackHandler",
)
UNSECURED_HANDLER = f"{_PACKAGE}.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler"
_EXTENSION = "extension_"
_TIMEOUT_MS = 10_000  # where Kafka has none

Values = Callable[[str], Any]


def kept_token(values: Values, options: Mapping[str, str], clock: Clock) -> KeptToken | None:
    """The token that these keys and options of a login module lead to; None for unsecured ones, which are recreated
    each time. No token is asked for yet. Raises `JaasError`, without secrets."""
    handler = values(HANDLER)
    if handler in (None, "", UNSECURED_HANDLER):
        if values(URL):
            raise JaasError(f"{URL} has no effect without {HANDLER}={ENDPOINT_HANDLERS[0]}")
        return None
    try:
        of_kafka = handler in ENDPOINT_HANDLERS
        fetch = _endpoint(values, options, clock) if of_kafka else _own(handler, values, options)
        return KeptToken(fetch, read_rules(values), clock)
    except JaasError:
        raise
    except ValueError as error:
        raise JaasError(str(error)) from None


def _endpoint(values: Values, options: Mapping[str, str], clock: Clock) -> Fetch:
    url = values(URL)
    if not url:
        raise JaasError(f"{URL} is not set, so there is no token to log in with")
    extensions = {name.removeprefix(_EXTENSION): text for name, text in options.items() if name.startswith(_EXTENSION)}
    check_extensions(extensions)
    subject = values(SUBJECT_CLAIM) or "sub"
    if not is_readable(url):
        raise JaasError(f"{URL}: the URL is malformed")
    parts = urlsplit(url)
    if parts.password or parts.username:
        raise JaasError(
            f"{URL} must not contain a user or password; use the login module options clientId and clientSecret"
        )
    if parts.scheme == "file":
        get = _file(unquote(parts.path))
    elif parts.scheme in ("http", "https") and parts.hostname:
        get = _server(url, values, options, clock)
    else:
        raise JaasError(f"{URL}: {shown(url)} is not an https:, http: or file: URL")
    return lambda: read_token(get(), subject, extensions)


def _server(url: str, values: Values, options: Mapping[str, str], clock: Clock) -> Callable[[], str]:
    missing = [name for name in ("clientId", "clientSecret") if not options.get(name)]
    if missing:
        raise JaasError(f"the login module has no option {' and no option '.join(missing)}, which {URL} needs")
    urlencoded = str(values(HEADER_URLENCODE) or "false").strip().lower() == "true"
    credentials = ClientCredentials(options["clientId"], options["clientSecret"], options.get("scope"), urlencoded)
    context: Callable[[], ssl.SSLContext] | None = None
    if url.startswith("https:"):
        context = https_context(options, shown(url))
    else:
        logger.warning(
            "%s is not encrypted: an attacker on the network can read clientSecret and tokens; use HTTPS", shown(url)
        )
    timeouts = Timeouts(
        _number(values, "sasl.login.connect.timeout.ms", _TIMEOUT_MS),
        _number(values, "sasl.login.read.timeout.ms", _TIMEOUT_MS),
    )
    backoff = (
        _number(values, "sasl.login.retry.backoff.ms", 100),
        _number(values, "sasl.login.retry.backoff.max.ms", 10_000),
    )
    return TokenEndpoint(url, credentials, context, timeouts, backoff, clock).fetch


def _file(location: str) -> Callable[[], str]:
    def read() -> str:
        try:
            return decode(read_small(location, MAX_BYTES)).strip().encode("ascii").decode()
        except OSError as error:
            raise NoTokenNow(f"{URL}: {location} cannot be read: {error.strerror}") from None
        except (TextError, UnicodeEncodeError):
            raise TokenError(f"{URL}: {location} holds no token") from None

    return read


def _own(handler: str, values: Values, options: Mapping[str, str]) -> Fetch:
    made = load_class(HANDLER, handler)()
    configure = getattr(made, "configure", None)
    if configure is not None:
        configure("OAUTHBEARER", dict(options))
    subject = values(SUBJECT_CLAIM) or "sub"

    def fetch() -> AccessToken:
        try:
            found = made.token()
        except Exception as error:  # its text may hold a secret
            raise NoTokenNow(f"{handler} failed to supply a token: {type(error).__name__}") from None
        if isinstance(found, str):
            return read_token(found, subject)
        if not isinstance(found, AccessToken):
            raise TokenError(f"{handler} returned an object of type {type(found).__name__} instead of a token")
        return found

    return fetch


def _number(values: Values, key: str, default: int) -> int:
    given = values(key)
    try:
        number = default if given is None else int(given)
    except ValueError:
        number = -1
    if number < 0:
        raise ValueError(f"{key}: {given} is not a valid number of milliseconds")
    return number
