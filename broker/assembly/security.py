"""Builds the authentication of the listeners, and the authorizer."""

from __future__ import annotations

from odradek.broker.assembly.sasl import make_sasl
from odradek.broker.assembly.stopping import Started
from odradek.broker.config.dynamic.change_listener import DynamicBrokerConfig
from odradek.broker.requests.context import BrokerContext
from odradek.broker.requests.dispatcher import Dispatcher, noted_call
from odradek.broker.requests.subsystems import Authorization
from odradek.broker.security.acl.authorizer import AclAuthorizer
from odradek.broker.security.acl.plugins import OwnAuthorizer, make_authorizer
from odradek.broker.security.certificate_watch import CHECK_DELAY_MS, CHECK_MS, CertificateWatch
from odradek.broker.security.listeners import ListenerSecurity
from odradek.broker.security.sasl.scram_credentials import ScramCredentials
from odradek.timer.scheduler import Scheduler


def secure_listeners(
    context: BrokerContext, scheduler: Scheduler, credentials: ScramCredentials, dynamic: DynamicBrokerConfig
) -> ListenerSecurity:
    """Builds TLS and SASL for the listeners. Every change of the broker's dynamic configs reloads them."""
    security = ListenerSecurity(context.config, make_sasl(context, scheduler, credentials))
    watch = CertificateWatch(security, context.clock, context.metrics)
    security.on_tls = watch.check  # loading a key store can outlast the delay below
    scheduler.schedule("certificate-expiry", watch.check, CHECK_DELAY_MS, CHECK_MS)
    dynamic.on_every_change += [security.reload, context.peer_security.reload, watch.check]
    return security


def start_authorization(context: BrokerContext, started: Started, dispatcher: Dispatcher) -> Authorization:
    """Returns once the authorizer can decide."""
    authorizer = make_authorizer(context.config, context.zk, context.clock, context.workers)
    if not authorizer.allows_everything:
        dispatcher.make_call = noted_call
    if isinstance(authorizer, (AclAuthorizer, OwnAuthorizer)):
        started.add("authorizer", authorizer.close)
    return Authorization(authorizer, authorizer if isinstance(authorizer, AclAuthorizer) else None)
