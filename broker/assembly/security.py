"""Builds the authentication of the listeners, with SASL and delegation tokens, and the authorizer."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from odradek.broker.api.api_versions import answer
from odradek.broker.assembly.stopping import Started
from odradek.broker.config.dynamic.change_listener import DynamicBrokerConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.listener_values import Levels, ListenerValues
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.dispatcher import Dispatcher, noted_call
from odradek.broker.security.acl.authorizer import AclAuthorizer
from odradek.broker.security.acl.plugins import OwnAuthorizer, make_authorizer
from odradek.broker.security.certificate_watch import CHECK_DELAY_MS, CHECK_MS, CertificateWatch
from odradek.broker.security.delegation_tokens import TokenManager
from odradek.broker.security.listeners import ListenerSecurity
from odradek.broker.security.lockouts import Lockouts
from odradek.broker.security.sasl.jaas_sources import JaasSources
from odradek.broker.security.sasl.jwks import KeySet, fetch
from odradek.broker.security.sasl.listeners import KEYS_URL, SaslListeners
from odradek.broker.security.sasl.scram_credentials import ScramCredentials
from odradek.broker.security.sasl.signed_tokens import SignedTokens, TokenRules
from odradek.controller.zk.change_listener import ChangeListener
from odradek.controller.zk.znodes import paths
from odradek.network.oauth.keys import shown
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.api_versions import ApiVersionsResponse
from odradek.network.protocol.uuids import new_uuid, to_text
from odradek.network.sasl import oauthbearer
from odradek.network.sasl.nonces import new_salt
from odradek.network.sasl.scram import FindToken
from odradek.network.tls.client import CurrentContext, https_context
from odradek.timer.scheduler import Scheduler

if TYPE_CHECKING:
    from odradek.network.protocol.header import RequestHeader
    from odradek.network.protocol.message import Message
    from odradek.network.server.connections.connection_info import ConnectionInfo

_ELECTION_CHECK_MS = 1_000


def secure_listeners(
    context: BrokerContext, scheduler: Scheduler, credentials: ScramCredentials, dynamic: DynamicBrokerConfig
) -> ListenerSecurity:
    """Builds TLS and SASL for the listeners. Every change of the broker's dynamic configs reloads them."""
    sasl = _make_sasl(context, scheduler, credentials)
    lockouts = Lockouts(context.config, sasl, context.peer_security, context.zk, context.clock)
    lockouts.record()
    security = ListenerSecurity(context.config, sasl, lockouts)
    watch = CertificateWatch(security, context.clock, context.metrics)
    security.on_tls = watch.check  # loading a key store can outlast the delay below
    scheduler.schedule("certificate-expiry", watch.check, CHECK_DELAY_MS, CHECK_MS)
    dynamic.on_every_change += [security.reload, context.peer_security.reload, watch.check]
    dynamic.on_every_change += [partial(sasl.plain_users.reload, sasl.jaas), lockouts.record]
    return security


def start_authorization(context: BrokerContext, started: Started, dispatcher: Dispatcher) -> None:
    """Make the authorizer, and return once it can decide."""
    authorizer = make_authorizer(context.config, context.zk, context.clock, context.workers)
    if not authorizer.allows_everything:
        dispatcher.make_call = noted_call
    if isinstance(authorizer, (AclAuthorizer, OwnAuthorizer)):
        started.add("authorizer", authorizer.close)
    context.authorizer, context.acls = authorizer, authorizer if isinstance(authorizer, AclAuthorizer) else None


def _make_sasl(context: BrokerContext, scheduler: Scheduler, credentials: ScramCredentials) -> SaslListeners:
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
    """The TLS context for fetching signing keys, from the `ssl.*` options of the listener's login module.

    None for a `file:` URL.
    """
    if url.startswith("file:"):
        return None
    options = JaasSources(config).options(listener, oauthbearer.NAME)
    try:
        return https_context(options, shown(url))
    except ValueError as error:
        raise ConfigError(f"the {oauthbearer.NAME} login module of the listener {listener}: {error}") from None


def make_tokens(context: BrokerContext, scheduler: Scheduler) -> TokenManager | None:
    """Build the manager of delegation tokens, and schedule their expiry.

    None without the secret key: nobody gets a token then, and none is taken.
    """
    config = context.config
    secret = config["delegation.token.secret.key"] or config["delegation.token.master.key"]
    if not secret:
        return None
    tokens = TokenManager(
        context.zk,
        secret,
        context.clock,
        lambda: to_text(new_uuid(context.chance)),
        new_salt,
        max_lifetime_ms=config.get_int("delegation.token.max.lifetime.ms"),
        default_period_ms=config.get_int("delegation.token.expiry.time.ms"),
        revoke=context.revocations.revoke,
    )

    def remove_expired() -> None:
        if context.is_controller:
            tokens.remove_expired()

    period_ms = config.get_int("delegation.token.expiry.check.interval.ms")
    scheduler.schedule("delegation-token-expiry", remove_expired, period_ms, period_ms)
    return tokens


def expire_tokens_on_election(context: BrokerContext, tokens: TokenManager, scheduler: Scheduler) -> None:
    """Have a new controller remove expired tokens without waiting for the check interval.

    Call it once the tokens are loaded.
    """
    was_controller = False

    def check() -> None:
        nonlocal was_controller
        before, was_controller = was_controller, context.is_controller
        if was_controller and not before:
            tokens.remove_expired()

    scheduler.schedule("delegation-token-expiry-on-election", check, 0, _ELECTION_CHECK_MS)


def listen_for_tokens(context: BrokerContext, tokens: TokenManager) -> ChangeListener:
    """Load the delegation tokens, and follow their changes. It listens before it loads, so that nothing is missed."""
    context.zk.create_token_paths()
    listener = ChangeListener(
        context.zk,
        paths.DELEGATION_TOKEN_CHANGES,
        paths.DELEGATION_TOKEN_CHANGE_PREFIX,
        tokens.on_change,
        context.clock,
        context.workers,
        tokens.load,
    )
    listener.start()
    tokens.load()
    return listener
