"""The users of a secured local cluster: `admin` may do everything, `alice` writes and creates topics, `bob` reads.

A user who has no credential, or one for a password that is lost, gets the password of the cluster's files, and the ACLs
that go with the name. Others have been there before: what was changed since, by `odradek users` and `odradek acls`, is
left as it is. Only the denials that protect the schema registry's topic are made again at every start.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from odradek.client.admin.acls import DENY, EVERYBODY, AclRule, acl_filter, create_acls, list_acls
from odradek.client.admin.topics import REGISTRY_TOPICS
from odradek.client.admin.users import alter_users, list_users, new_password
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.dev.cluster.brokers import DevBroker, DevCluster
from odradek.dev.security.settings import MECHANISM, USERS, DevSecurity
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.protocol.errors import ApiError
from odradek.timer.clock import Clock

_TIMEOUT_MS = 30_000
_LOOK_TIMEOUT_MS = 5_000

PERMISSIONS = {
    "alice": (("topic", "write"), ("topic", "create"), ("transactional-id", "write")),
    "bob": (("topic", "read"), ("group", "read")),
}
"""On every resource of the type. The admin is among the brokers' `super.users`."""


def make_users(cluster: DevCluster, security: DevSecurity, clock: Clock) -> Callable[[], bool]:
    """Make those who are missing; the result says whether every broker lets them in and knows their ACLs.

    Raises CommandError when brokers refuse.
    """
    try:
        with cluster.client(cluster.brokers, _TIMEOUT_MS) as client:
            missing = make_missing(client, security)
    except (OSError, ApiError) as error:
        raise CommandError(f"cannot create the users: {error}") from error
    # What is known to stay so is not asked again.
    waiting = [(broker, user) for broker in cluster.brokers for user in missing]

    def known() -> bool:
        while waiting and _is_known(cluster, security, clock, *waiting[-1]):
            waiting.pop()
        return not waiting

    return known


def make_missing(client: ClusterClient, security: DevSecurity) -> list[str]:
    """Those who were not there. Raises CommandError when brokers refuse, OSError and ApiError."""
    there = list_users(client.call_any)
    missing = [user for user in USERS if user not in there or user in security.new]
    _check(create_acls(client, registry_denials()))
    if missing:
        _make(client, missing, security)
    return missing


def initial_acls(users: Iterable[str] = USERS) -> list[AclRule]:
    """The ACLs of `PERMISSIONS` for these users."""
    return [
        AclRule(f"User:{user}", resource, "*", operation)
        for user in users
        for resource, operation in PERMISSIONS.get(user, ())
    ]


def registry_denials() -> list[AclRule]:
    """Return the ACLs that let only super users touch the registry's topics or fence its writer.

    A record in those topics can erase any schema.
    """
    resources = [*(("topic", name) for name in REGISTRY_TOPICS), ("transactional-id", "odradek-registry-_schemas")]
    return [AclRule(EVERYBODY, resource, name, "all", permission=DENY) for resource, name in resources]


def _make(client: ClusterClient, users: list[str], security: DevSecurity) -> None:
    """The ACLs first: who has a credential has them."""
    if rules := initial_acls(users):
        _check(create_acls(client, rules))
    _check(alter_users(client, [new_password(user, MECHANISM, security.passwords[user]) for user in users]))


def _check(outcomes: Iterable[tuple[int, str | None]]) -> None:
    for code, message in outcomes:
        check_code(code, message, "cannot create the users")


def _is_known(cluster: DevCluster, security: DevSecurity, clock: Clock, broker: DevBroker, user: str) -> bool:
    try:
        with cluster.client([broker], _LOOK_TIMEOUT_MS) as client:
            found = list_acls(partial(client.call_broker, broker.broker_id), acl_filter(f"User:{user}"))
        if not found.issuperset(initial_acls([user])):
            return False
        wrap = security.wrapper(user, clock)
        with ClusterClient(
            broker.address, "odradek-dev", clock, request_timeout_ms=_LOOK_TIMEOUT_MS, wrap=wrap
        ) as client:
            client.metadata([])
    except (OSError, ApiError):
        return False
    return True
