"""The mechanisms of each SASL listener, from its configuration.

`sasl.server.callback.handler.class` of a mechanism of a listener names a Python class as `package.module:Class`. It is
made without arguments, then `configure(configs, mechanism, options)` is called if there is such a method: the broker's
properties, the mechanism and the options of its login module. What else it must have:

    PLAIN         authenticate(username, password) -> bool    # True lets in, everything else does not
    SCRAM-*       credential(mechanism, username) -> network.sasl.scram_credential.ScramCredential | None
    GSSAPI        authorize(principal, authorization_id) -> str | None   # who it is, without rules; None: not let in
    OAUTHBEARER   validate(token) -> network.sasl.oauthbearer.OAuthToken, raises InvalidTokenError
                  validate_extensions(token, extensions) -> {name of one that is not valid: why}   # optional

It is called on the threads that serve connections, so it should answer at once. What it raises lets nobody in.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.listener_values import Levels, ListenerValues
from odradek.broker.security.sasl.authenticator import (
    AnswerVersions,
    MechanismSettings,
    SaslAuthenticator,
    SaslSettings,
)
from odradek.broker.security.sasl.jaas_sources import JaasSources, own_text
from odradek.broker.security.sasl.kerberos_rules import RULES, PrincipalRules, own_authorization
from odradek.broker.security.sasl.plain_users import PlainUsers
from odradek.broker.security.sasl.signed_tokens import SignedTokens
from odradek.network.client.mechanisms import SERVED
from odradek.network.inputs.plugins import load_class
from odradek.network.sasl import gssapi_exchange, oauthbearer, plain
from odradek.network.sasl.gssapi_exchange import GssapiServer
from odradek.network.sasl.jaas import JaasError
from odradek.network.sasl.kerberos import SERVICE_NAME, KerberosLogin, default_realm, service_name
from odradek.network.sasl.mechanism import Credential, ServerMechanism
from odradek.network.sasl.nonces import new_nonce
from odradek.network.sasl.oauthbearer import OAuthBearerServer, OAuthToken, any_extensions
from odradek.network.sasl.plain import PlainServer
from odradek.network.sasl.scram import FindToken, ScramServer
from odradek.network.sasl.scram_credential import MECHANISMS
from odradek.network.sasl.unsecured_token import UnsecuredValidator

if TYPE_CHECKING:
    from odradek.broker.security.sasl.scram_credentials import ScramCredentials
    from odradek.network.server.connections.authenticator import Authenticator, AuthenticatorFactory
    from odradek.network.server.connections.connection_info import ConnectionInfo
    from odradek.network.server.connections.transport import Transport
    from odradek.timer.clock import Clock

logger = logging.getLogger("broker.security.sasl.listeners")

HANDLER = "sasl.server.callback.handler.class"
KEYS_URL = "sasl.oauthbearer.jwks.endpoint.url"
_ISSUER = "sasl.oauthbearer.expected.issuer"
_UNSECURED_OPTIONS = ("unsecuredLogin", "unsecuredValidator")
_UNSECURED_HANDLER = (
    "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"
)
_SIGNED_HANDLERS = (
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
)
_NEEDS = {plain.NAME: "authenticate", gssapi_exchange.NAME: "authorize", oauthbearer.NAME: "validate"}
"""The method that a handler of a mechanism must have; those of SCRAM have `credential`."""

Make = Callable[[], ServerMechanism]
MakeSignedTokens = Callable[[str, ListenerValues, bool], SignedTokens]
"""From a listener's name and values; the last says whether keys are fetched again from time to time. Raises
`ConfigError`, also when there are no keys."""


class SaslListeners:
    """Makes the authenticators of listeners."""

    def __init__(
        self,
        config: Levels,
        clock: Clock,
        credentials: ScramCredentials,
        find_token: Callable[[str], FindToken],
        answer_versions: AnswerVersions,
        signed_tokens: MakeSignedTokens,
        revoke: Callable[[Credential], None] = lambda _: None,
    ) -> None:
        """Prepare to serve listeners.

        `find_token` returns the token lookup of a mechanism, and `signed_tokens` the token validator of a listener.
        """
        self._config = config
        self._clock = clock
        self._credentials = credentials
        self._find_token = find_token
        self._answer_versions = answer_versions
        self._signed_tokens = signed_tokens
        self.plain_users = PlainUsers(revoke)
        self.jaas = JaasSources(config)
        self._is_trial = False
        self._signed: dict[str, SignedTokens] = {}
        """Those that are kept fresh, by their listeners."""

    def check(self, listener: str, proposed: Levels) -> None:
        """Raise `ConfigError` unless a listener could be served with these values.

        Nothing of the trial stays: the user's own handlers are loaded, but not instantiated.
        """
        trial = SaslListeners(
            proposed, self._clock, self._credentials, self._find_token, self._answer_versions, self._signed_tokens
        )
        trial.jaas = self.jaas.over(proposed)
        trial._is_trial = True
        trial.settings(listener)

    def forget(self, listener: str) -> None:
        """Drop a removed listener's PLAIN users, and stop refreshing its signing keys."""
        self.plain_users.forget(listener)
        signed = self._signed.pop(listener, None)
        if signed is not None:
            signed.stop()

    def factory(self, listener: str) -> AuthenticatorFactory:
        """Return the factory of a listener's authenticators.

        Raises `ConfigError` for what is missing or not served.
        """
        settings = self.settings(listener)

        def make(info: ConnectionInfo, transport: Transport) -> Authenticator:
            return SaslAuthenticator(settings, info)

        return make

    def settings(self, listener: str) -> SaslSettings:
        values = ListenerValues(self._config, listener)
        names = values["sasl.enabled.mechanisms"]
        if not names:
            raise ConfigError(f"sasl.enabled.mechanisms: the listener {listener} has no SASL mechanism")
        for name in names:
            if name not in SERVED:
                raise ConfigError(
                    f"sasl.enabled.mechanisms: the listener {listener} enables the unsupported mechanism {name}; "
                    f"supported mechanisms: {', '.join(SERVED)}"
                )
        return SaslSettings(
            {
                name: MechanismSettings(
                    self._make(listener, name), values.of_mechanism(name, "connections.max.reauth.ms")
                )
                for name in names
            },
            self._answer_versions,
            self._clock,
            values["sasl.server.max.receive.size"],
            values["connection.failed.authentication.delay.ms"],
        )

    def _make(self, listener: str, mechanism: str) -> Make:
        options = self.jaas.options(listener, mechanism)
        handler = own_text(self._config, listener, mechanism, HANDLER)
        if mechanism == oauthbearer.NAME:
            return self._oauthbearer(listener, options, handler)
        own = None if handler is None else self._own_handler(listener, mechanism, handler, options)
        if mechanism == gssapi_exchange.NAME:
            return self._gssapi(listener, options, own)
        if mechanism == plain.NAME:
            check = self.plain_users.serve(listener, options) if own is None else own.authenticate
            # An answer that only counts as true, such as an awaitable, is a mistake, and lets nobody in.
            return lambda: PlainServer(lambda user, password: check(user, password) is True, listener)
        return self._scram(mechanism, own)

    def _gssapi(self, listener: str, options: Mapping[str, str], own: Any) -> Make:
        values = ListenerValues(self._config, listener)
        try:
            service_name(options, values.of_mechanism(gssapi_exchange.NAME, SERVICE_NAME))
            acceptor = KerberosLogin(options).acceptor()
            rules = PrincipalRules(default_realm(), values.of_mechanism(gssapi_exchange.NAME, RULES))
        except JaasError as error:
            raise ConfigError(f"{gssapi_exchange.NAME} of the listener {listener}: {error}") from None
        authorize = rules.authorize if own is None else own_authorization(own)
        return lambda: GssapiServer(acceptor(), authorize)

    def _scram(self, mechanism: str, own: Any) -> Make:
        scram = MECHANISMS[mechanism]
        find_token = self._find_token(mechanism)
        find = self._credentials.find if own is None else own.credential
        return lambda: ScramServer(scram, lambda user: find(mechanism, user), find_token, new_nonce)

    def _oauthbearer(self, listener: str, options: Mapping[str, str], handler: str | None) -> Make:
        values = ListenerValues(self._config, listener)
        has_keys = bool(values.of_mechanism(oauthbearer.NAME, KEYS_URL))
        if handler in _SIGNED_HANDLERS or (handler is None and has_keys):
            if has_keys and not values.of_mechanism(oauthbearer.NAME, _ISSUER):
                raise ConfigError(
                    f"{_ISSUER} is not set for listener {listener}, which would accept the tokens of every issuer "
                    "that shares the provider's keys; set it to the iss claim of your tokens"
                )
            signed = self._signed_tokens(listener, values, not self._is_trial)
            if not self._is_trial:
                self._signed[listener] = signed
            return lambda: OAuthBearerServer(signed.validate)
        if handler is None and not any(name.startswith(_UNSECURED_OPTIONS) for name in options):
            raise ConfigError(
                f"{KEYS_URL} is not set for listener {listener}, so it cannot verify {oauthbearer.NAME} tokens; set "
                'it, or for development accept unsigned tokens by adding unsecuredLoginStringClaim_sub="admin" to '
                "the listener's login module"
            )
        if handler is None or handler == _UNSECURED_HANDLER:
            try:
                unsecured = UnsecuredValidator(options)
            except ValueError as error:
                raise ConfigError(f"{oauthbearer.NAME} of the listener {listener}: {error}") from None

            if not self._is_trial:
                logger.warning(
                    "listener %s accepts unsecured %s tokens: anyone who can connect can claim any identity; use "
                    "this only for development",
                    listener,
                    oauthbearer.NAME,
                )

            def validate(token: str) -> OAuthToken:
                return unsecured.validate(token, self._clock.wall_ms())

            return lambda: OAuthBearerServer(validate)
        own = self._own_handler(listener, oauthbearer.NAME, handler, options)
        extensions = getattr(own, "validate_extensions", any_extensions)
        return lambda: OAuthBearerServer(own.validate, extensions)

    def _own_handler(self, listener: str, mechanism: str, text: str, options: Mapping[str, str]) -> Any:
        name = f"listener.name.{listener.lower()}.{mechanism.lower()}.{HANDLER}"
        try:
            own = load_class(name, text)
        except ValueError as error:
            raise ConfigError(str(error)) from None
        if not callable(getattr(own, _NEEDS.get(mechanism, "credential"), None)):
            raise ConfigError(
                f"{name}: the class {text} has no method {_NEEDS.get(mechanism, 'credential')}(), which a {mechanism} "
                "callback handler must define"
            )
        if self._is_trial:
            return own
        try:
            made = own()
            configure = getattr(made, "configure", None)
            if configure is not None:
                configure(dict(self._config.originals), mechanism, dict(options))
        except Exception as error:
            raise ConfigError(f"{name}: {text} cannot be used: {type(error).__name__}: {error}") from error
        return made
