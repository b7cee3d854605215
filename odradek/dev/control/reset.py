"""Removes the topics, groups, ACLs, quotas and schemas of a running local cluster."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from odradek.client.admin.acls import AclRule, acl_filter, create_acls, delete_acls, has_authorizer, list_acls
from odradek.client.admin.quotas import alter_quotas, list_quotas
from odradek.client.errors import CommandError
from odradek.client.groups.listing import list_groups
from odradek.client.groups.view import view
from odradek.client.refusals import check_code
from odradek.dev.cluster.brokers import DevCluster
from odradek.dev.cluster.cleanup import apply_configs
from odradek.dev.cluster.registry import DevRegistry
from odradek.dev.cluster.topics import delete_topics
from odradek.dev.cluster.users import initial_acls, registry_denials
from odradek.dev.control.events import remove_members
from odradek.dev.security.settings import DevSecurity
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.group_offsets import delete_group
from odradek.network.protocol.errors import ErrorCode
from odradek.timer.clock import Clock
from odradek.timer.polling import wait_until

_TIMEOUT_MS = 30_000
_LOOK_MS = 10
_EXIT_MS = 1_000
"""For a consumer's process that has just been told to end."""
_WITHOUT_MEMBERS = ("Empty", "Dead")


def reset(cluster: DevCluster, security: DevSecurity | None, clock: Clock, registry: DevRegistry | None) -> None:
    """Remove the cluster's topics and groups, and restore its initial configs, quotas and ACLs.

    Every broker knows the result when this returns. Raises CommandError, OSError and ApiError.
    """
    if down := [str(each.broker_id) for each in cluster.brokers if not each.is_active]:
        raise CommandError(f"nothing was reset: restart or resume broker {', '.join(down)} first")
    with cluster.client(cluster.brokers, _TIMEOUT_MS) as client:
        _delete_groups(cluster, client, clock)
        if registry is not None:
            registry.suspend()  # its topic is deleted with the others, and its next process creates an empty one
        _delete_quotas(client)
        apply_configs(cluster)
        has_users = security is not None and security.has_users
        _replace_acls(client, clock, registry_denials() + initial_acls() if has_users else [])
        names = [name for name, topic in client.metadata().topics.items() if not topic.internal]
    delete_topics(cluster, clock, names)


def _delete_groups(cluster: DevCluster, client: ClusterClient, clock: Clock) -> None:
    _wait(lambda: not list_groups(client).failures, clock, "the group coordinators did not load")
    groups = list(list_groups(client).complete().values())
    with_members = sorted(each.group_id for each in groups if each.group_state not in _WITHOUT_MEMBERS)

    def connected() -> list[str]:
        return [name for name in with_members if cluster.broker(client.coordinator(name).id).ask("is_connected", name)]

    if not wait_until(lambda: not connected(), clock, _EXIT_MS, _LOOK_MS) and (active := connected()):
        raise CommandError(f"nothing was reset: close the consumers of group {', '.join(active)} first")
    for name in with_members:
        remove_members(client, view(client, name))
    for name in {each.group_id for each in groups}:
        if (code := delete_group(client, name)) != ErrorCode.GROUP_ID_NOT_FOUND:
            check_code(code, None, f"group {name}")


def _delete_quotas(client: ClusterClient) -> None:
    if changes := {entity: dict.fromkeys(values) for entity, values in list_quotas(client.call_controller).items()}:
        for code, message in alter_quotas(client, changes):
            check_code(code, message, "quotas")


def _replace_acls(client: ClusterClient, clock: Clock, initial: list[AclRule]) -> None:
    def all_brokers_have(rules: set[AclRule]) -> bool:
        return all(list_acls(partial(client.call_broker, each)) == rules for each in client.brokers())

    if not has_authorizer(client):
        return
    (deletion,) = delete_acls(client.call_any, [acl_filter()])
    check_code(deletion.code, deletion.message, "ACLs")
    _wait(lambda: all_brokers_have(set()), clock, "the ACLs were not removed")
    if initial:
        for code, message in create_acls(client, initial):
            check_code(code, message, "ACLs")
        _wait(lambda: all_brokers_have(set(initial)), clock, "the initial ACLs did not reach every broker")


def _wait(condition: Callable[[], bool], clock: Clock, failure: str) -> None:
    if not wait_until(condition, clock, _TIMEOUT_MS, _LOOK_MS):
        raise CommandError(f"{failure} within {_TIMEOUT_MS // 1000} s")
