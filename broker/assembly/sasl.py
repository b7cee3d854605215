"""SASL of one broker: what its listeners' mechanisms are made of."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from odradek.broker.api.api_versions import answer
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.listener_values import Levels, ListenerValues
from odradek.broker.security.sasl.jaas_sources import JaasSources
from odradek.broker.security.sasl.jwks import KeySet, fetch
from odradek.broker.security.sasl.listeners import KEYS_URL, SaslListeners
from odradek.broker.security.sasl.signed_tokens import SignedTokens, TokenRules
from odradek.network.oauth.keys import shown
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.api_versions import ApiVersionsResponse
from odradek.network.sasl import oauthbearer
from odradek.network.sasl.scram import FindToken
from odradek.network.tls.client import CurrentContext, https_context

if TYPE_CHECKING:
    from odradek.broker.requests.context import BrokerContext
    from odradek.broker.security.sasl.scram_credentials import ScramCredentials
    from odradek.network.protocol.header import RequestHeader
    from odradek.network.protocol.message import Message
    from odradek.network.server.requests.connection_info import ConnectionInfo
    from odradek.timer.scheduler import Scheduler


def make_sasl(context: BrokerContext, scheduler: Scheduler, credentials: ScramCredentials) -> SaslListeners:
    """The listeners' authenticators of a broker. Its delegation tokens must be there already."""
    config = context.config

    def answer_versions(info: ConnectionInfo, header: RequestHeader, request: Any) -> tuple[bool, Message]:
        try:
            made = answer(context, info, header.api_version, request)
        except ApiError as error:
            made = ApiVersionsResponse(error_code=int(error.code))
        return made.error_code == 0, made

    def signed_tokens(listener: str, values: ListenerValues, keep_fresh: bool) -> SignedTokens:
        value = partial(values.of_mechanism, oauthbearer.NAME)
        url = value(KEYS_URL)
        if not url:
            raise ConfigError(f"{KEYS_URL} is not set for listener {listener}; it is required to verify signed tokens")
        rules = TokenRules(
            value("sasl.oauthbearer.expected.audience"),
            value("sasl.oauthbearer.expected.issuer"),
            value("sasl.oauthbearer.clock.skew.seconds"),
            value("sasl.oauthbearer.sub.claim.name"),
            value("sasl.oauthbearer.scope.claim.name"),
        )
        load = partial(fetch, tls=_jwks_context(url, values.levels, listener))
        keys = KeySet(url, context.clock, value("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"), load)
        tokens = SignedTokens(keys, rules, context.clock)
        keys.load()
        if keep_fresh:
            keys.start(scheduler, value("sasl.oauthbearer.jwks.endpoint.refresh.ms"))
        return tokens

    def find_token(mechanism: str) -> FindToken:
        tokens = context.tokens
        return lambda token_id: None if tokens is None else tokens.login(mechanism, token_id)

    revoke = context.revocations.revoke
    return SaslListeners(config, context.clock, credentials, find_token, answer_versions, signed_tokens, revoke)


def _jwks_context(url: str, config: Levels, listener: str) -> CurrentContext | None:
    """From the `ssl.*` options of the listener's login module."""
    if url.startswith("file:"):
        return None
    options = JaasSources(config).options(listener, oauthbearer.NAME)
    try:
        return https_context(options, shown(url))
    except ValueError as error:
        raise ConfigError(f"the {oauthbearer.NAME} login module of the listener {listener}: {error}") from None
