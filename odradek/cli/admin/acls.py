"""``odradek acls``: list, add and remove access control lists."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable
from itertools import product
from typing import Any, TypeVar

import click

from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.lost_responses import is_outcome_unknown
from odradek.cli.terminal.output import line, listing, say, warn
from odradek.client.admin.acls import (
    ALLOW,
    CLUSTER_NAME,
    DENY,
    LITERAL,
    OPERATIONS,
    PATTERNS,
    PERMISSIONS,
    AclRule,
    acl_filter,
    create_acls,
    delete_acls,
    list_acls,
)
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.network.protocol.messages.delete_acls import DeleteAclsFilter
from odradek.reporting.plurals import counted

F = TypeVar("F", bound=Callable[..., Any])

_KINDS = {
    "topics": ("topic", "--topic"),
    "groups": ("group", "--group"),
    "transactional_ids": ("transactional-id", "--transactional-id"),
    "tokens": ("delegation-token", "--delegation-token"),
    "users": ("user", "--user-principal"),
}


@click.group("acls")
def command() -> None:
    """List, add and remove access control lists (ACLs)."""


def _resource_options(function: F) -> F:
    """What the ACLs are about."""
    for option in reversed(
        (
            click.option(
                "--topic", "topics", multiple=True, metavar="NAME", help="Topic name; `*` matches every topic."
            ),
            click.option("--group", "groups", multiple=True, metavar="NAME", help="Consumer group id."),
            click.option(
                "--transactional-id", "transactional_ids", multiple=True, metavar="ID", help="Transactional id."
            ),
            click.option("--delegation-token", "tokens", multiple=True, metavar="ID", help="Delegation token id."),
            click.option(
                "--user-principal",
                "users",
                multiple=True,
                metavar="NAME",
                help="The user whose delegation tokens the ACL applies to.",
            ),
            click.option("--cluster", "on_cluster", is_flag=True, help="The cluster resource."),
        )
    ):
        function = option(function)
    return function


def _resources(options: dict[str, Any]) -> list[tuple[str, str]]:
    found = [(kind, name) for parameter, (kind, _) in _KINDS.items() for name in options[parameter]]
    if options["on_cluster"]:
        found.append(("cluster", CLUSTER_NAME))
    return found


@command.command("add")
@bootstrap_option
@click.option(
    "--principal",
    "principals",
    multiple=True,
    required=True,
    metavar="User:NAME",
    help="The principal, such as User:alice. `User:*` matches every user.",
)
@click.option(
    "--host",
    "hosts",
    multiple=True,
    metavar="IP",
    help="The client's IP address, or a subnet such as 10.0.0.0/8. Default: any host.",
)
@click.option(
    "--operation",
    "operations",
    multiple=True,
    type=click.Choice(list(OPERATIONS)),
    required=True,
    help="The operation to allow or deny. Repeatable.",
)
@click.option("--deny", is_flag=True, help="Deny instead of allow. A deny ACL overrides an allow ACL.")
@click.option(
    "--pattern",
    type=click.Choice(list(PATTERNS)),
    help="Whether resource names are exact names or prefixes. Default: literal, but a name that contains `*` needs "
    "this option.",
)
@_resource_options
def add(
    bootstrap_server: str,
    principals: tuple[str, ...],
    hosts: tuple[str, ...],
    operations: tuple[str, ...],
    deny: bool,
    pattern: str | None,
    **options: Any,
) -> None:
    """Allow or deny operations on resources to principals."""
    resources = _resources(options)
    if not resources:
        raise CommandError(
            "specify a resource: --topic, --group, --transactional-id, --delegation-token, --user-principal or "
            "--cluster",
            exit_code=2,
        )
    _check_principals(principals)
    _check_stars(options, pattern, principals, hosts)
    rules = [
        AclRule(principal, kind, name, operation, pattern or LITERAL, DENY if deny else ALLOW, host)
        for (kind, name), principal, host, operation in product(resources, principals, hosts or ("*",), operations)
    ]
    with cluster(bootstrap_server) as client:
        _check(create_acls(client, rules))
    added = list(map(_facts, rules))
    listing(added, lambda: click.echo(f"Added {counted(len(added), 'ACL')}."))


def _filter_options(function: F) -> F:
    """Add the options that select ACLs to a command. An option that is not given matches anything."""
    for option in reversed(
        (
            click.option(
                "--principal",
                "principals",
                multiple=True,
                metavar="User:NAME",
                help="Only ACLs with exactly this principal. Repeatable.",
            ),
            click.option("--host", "hosts", multiple=True, metavar="IP", help="Only ACLs for this host. Repeatable."),
            click.option(
                "--operation",
                "operations",
                multiple=True,
                type=click.Choice(list(OPERATIONS)),
                help="Only ACLs for this operation. Repeatable.",
            ),
            click.option(
                "--permission", type=click.Choice(list(PERMISSIONS)), help="Only ACLs that allow, or that deny."
            ),
            click.option(
                "--pattern",
                type=click.Choice([*PATTERNS, "any", "match"]),
                default="any",
                help="Filter by resource pattern type. `match` also finds the wildcard and prefixed ACLs that apply "
                "to the name.",
            ),
        )
    ):
        function = option(function)
    return function


def _filters(
    principals: tuple[str, ...],
    hosts: tuple[str, ...],
    operations: tuple[str, ...],
    permission: str | None,
    pattern: str,
    **options: Any,
) -> list[DeleteAclsFilter]:
    _check_principals(principals)
    resources: list[tuple[str | None, str | None]] = [*_resources(options)] or [(None, None)]
    return [
        acl_filter(principal, kind, name, operation, None if pattern == "any" else pattern, permission, host)
        for (kind, name), principal, host, operation in product(
            resources, principals or [None], hosts or [None], operations or [None]
        )
    ]


@command.command("list")
@bootstrap_option
@_filter_options
@_resource_options
def list_(bootstrap_server: str, **options: Any) -> None:
    """List the ACLs that match the filter. Default: all ACLs."""
    with cluster(bootstrap_server) as client:
        found = {rule for each in _filters(**options) for rule in list_acls(client.call_any, each)}
    for rule in sorted(found, key=str):
        say(str(rule), **_facts(rule))


@command.command("remove")
@bootstrap_option
@_filter_options
@_resource_options
@click.option("--force", is_flag=True, help="Do not ask for confirmation.")
def remove(bootstrap_server: str, force: bool, **options: Any) -> None:
    """Remove the ACLs that match the filter."""
    filters = _filters(**options)
    if not force:
        try:
            click.confirm("Remove every ACL that `odradek acls list` shows for these options?", abort=True, err=True)
        except click.Abort:
            raise CommandError("nothing was removed; use --force to skip the confirmation", exit_code=130) from None
    with cluster(bootstrap_server) as client:
        results = delete_acls(client.call_any, filters)
    removed = [rule for result in results for rule in result.deleted]
    for rule in removed:
        say(str(rule), **_facts(rule))
    _check((result.code, result.message) for result in results)
    if is_outcome_unknown():
        line("No matching ACL is left, but it is unknown how many were removed.")
    else:
        line(f"Removed {counted(len(removed), 'ACL')}.")


def _check_principals(principals: Iterable[str]) -> None:
    for principal in principals:
        kind, colon, _ = principal.partition(":")
        if not kind or not colon:
            raise CommandError(f"--principal {principal!r} is not TYPE:NAME, as in User:alice", exit_code=2)


def _check_stars(options: dict[str, Any], pattern: str | None, principals: Iterable[str], hosts: Iterable[str]) -> None:
    """Refuse a new ACL whose `*` was probably meant as a wildcard, which it is only as a whole literal name."""
    for parameter, (_, option) in _KINDS.items():
        for name in options[parameter]:
            if name == "*" and pattern == "prefixed":
                raise CommandError(f"{option} '*' is no wildcard in a prefix; omit --pattern to match all", exit_code=2)
            if "*" in name and name != "*" and pattern != "literal":
                raise CommandError(
                    f"the * in {option} {name!r} is no wildcard; use `{option} "
                    f"{shlex.quote(name.partition('*')[0] or 'PREFIX')} --pattern prefixed` for all names that begin "
                    "so, or --pattern literal for exactly this name",
                    exit_code=2,
                )
    for host in hosts:
        if "*" in host and host != "*":
            raise CommandError(
                f"the * in --host {host!r} is no wildcard; write a subnet, such as 10.0.0.0/8", exit_code=2
            )
    for principal in principals:  # the name in a certificate can have a star
        if "*" in principal and principal.partition(":")[2] != "*":
            warn(f"the * in --principal {principal!r} is no wildcard, so the ACL applies to exactly this name")


def _facts(rule: AclRule) -> dict[str, object]:
    keys = ("resource", "name", "pattern", "permission", "principal", "operation", "host")
    return {key: getattr(rule, key) for key in keys}


def _check(errors: Iterable[tuple[int, str | None]]) -> None:
    for code, message in errors:
        check_code(code, message)
