"""Applies cluster files to a local cluster, at its start and after each reset."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from odradek.broker.config.group_config import TOPIC_AND_GROUP_KEYS
from odradek.client.admin.acls import EVERYBODY
from odradek.client.errors import CommandError
from odradek.cluster_file.edits import Site
from odradek.cluster_file.model import Declaration, Secret, UserSpec
from odradek.cluster_file.rollout import OvertakenError, Rollout, prepare
from odradek.dev.cluster.brokers import DevCluster
from odradek.dev.cluster.topics import client_of
from odradek.dev.security.settings import BROKER, MECHANISM, DevSecurity
from odradek.network.protocol.errors import ApiError
from odradek.schemas.errors import SchemaError

if TYPE_CHECKING:
    from odradek.dev.cluster.registry import DevRegistry


def declared_passwords(declaration: Declaration) -> dict[str, str | None]:
    """Each user that the files name, with its password if that can be read. Raises CommandError."""
    principals = [key[1] for key in declaration.origins if key[0] == "principal" and key[1] != EVERYBODY]
    names = [name for each in principals if (name := each.removeprefix("User:")) and name != each]
    if BROKER in names:
        where = declaration.where("principal", f"User:{BROKER}")
        raise CommandError(f"{where} is the brokers' own login in a local cluster; leave it out of the files", 2)
    return {name: declaration.users[name].password.read() if name in declaration.users else None for name in names}


def needs_tiering(declaration: Declaration) -> bool:
    values = ((spec.configs or {}).get("remote.storage.enable", "") for spec in declaration.topics.values())
    return any(each.strip().lower() == "true" for each in values)


def apply_declared(
    declaration: Declaration,
    cluster: DevCluster,
    security: DevSecurity | None,
    registry: DevRegistry | None,
    tell: Callable[[str], None],
) -> None:
    """Make all changes, also the risky ones. Every broker knows them on return. Raises CommandError."""
    wanted = _for_logins(declaration.capped(len(cluster.brokers)), security)
    login = {} if security is None else security.access(security.brokers_user, cluster.bootstrap).java()
    try:
        with client_of(cluster) as client:
            rollout = _roll_out(Site(client, registry.admin() if registry else None, login), wanted)
    except (CommandError, SchemaError, OSError, ApiError) as error:
        raise CommandError(f"cannot apply the cluster files; {error}") from None
    for note in rollout.findings.notes:
        if not note.startswith(EVERYBODY):  # the denials that protect the registry's topics are the cluster's own
            tell(f"warning: {note}")


def _roll_out(site: Site, declaration: Declaration, attempts: int = 3) -> Rollout:
    """Apply a declaration, and start over if somebody else makes one of its changes first.

    After a reset, a producer that is still running may be the first to create a topic.
    """
    rollout = prepare(site, declaration, probes_registry=False)
    rollout.require_no_problems(TOPIC_AND_GROUP_KEYS)
    try:
        rollout.carry_out()
    except OvertakenError:
        if attempts == 1:
            raise
        return _roll_out(site, declaration, attempts - 1)
    return rollout


def _for_logins(declaration: Declaration, security: DevSecurity | None) -> Declaration:
    """Adapt a declaration's users and ACLs to the cluster's security.

    Without logins there are no users and ACLs. With them, every user gets the cluster's mechanism.
    """
    if security is None or not security.has_users:
        return replace(declaration, users={}, acls={})
    users = {}
    for name in security.declared:
        own = declaration.users[name].mechanisms if name in declaration.users else None
        users[name] = UserSpec(Secret(text=security.passwords[name]), {MECHANISM: None, **(own or {})})
    return replace(declaration, users=users)
