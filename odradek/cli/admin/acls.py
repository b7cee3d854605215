"""``odradek acls``: list, add and remove access control lists."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable
from itertools import product
from typing import Any, TypeVar

import click

from odradek.broker.security.acl.bindings import ALL_OPERATIONS, ALLOW, ANY, DENY, LITERAL, MATCH, PREFIXED
from odradek.broker.security.authorization import CLUSTER_NAME, Operation, ResourceType
from odradek.cli.connection.client import bootstrap_option, cluster
from odradek.cli.connection.lost_responses import is_outcome_unknown
from odradek.cli.terminal.output import line, listing, say, warn
from odradek.client.errors import CommandError
from odradek.client.refusals import check_code
from odradek.network.protocol.messages.create_acls import AclCreation, CreateAclsRequest
from odradek.network.protocol.messages.delete_acls import DeleteAclsFilter, DeleteAclsRequest
from odradek.network.protocol.messages.describe_acls import DescribeAclsRequest
from odradek.timer.plurals import counted

F = TypeVar("F", bound=Callable[..., Any])

OPERATIONS = {"all": ALL_OPERATIONS, **{each.name.lower().replace("_", "-"): int(each) for each in Operation}}
PERMISSIONS = {"allow": ALLOW, "deny": DENY}
PATTERNS = {"literal": LITERAL, "prefixed": PREFIXED}
_OPERATION_NAMES = {code: name for name, code in OPERATIONS.items()}
_PERMISSION_NAMES = {code: name for name, code in PERMISSIONS.items()}
_PATTERN_NAMES = {code: name for name, code in PATTERNS.items()}
_HOW = {**PATTERNS, "any": ANY, "match": MATCH}
_KINDS = {
    "topics": (ResourceType.TOPIC, "--topic"),
    "groups": (ResourceType.GROUP, "--group"),
    "transactional_ids": (ResourceType.TRANSACTIONAL_ID, "--transactional-id"),
    "tokens": (ResourceType.DELEGATION_TOKEN, "--delegation-token"),
    "users": (ResourceType.USER, "--user-principal"),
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


def _resources(options: dict[str, Any]) -> list[tuple[int, str]]:
    found = [(int(kind), name) for parameter, (kind, _) in _KINDS.items() for name in options[parameter]]
    if options["on_cluster"]:
        found.append((int(ResourceType.CLUSTER), CLUSTER_NAME))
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
@click.option("--host", "hosts", multiple=True, metavar="IP", help="The client's IP address. Default: any host.")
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
    creations = [
        AclCreation(
            resource_type=kind,
            resource_name=name,
            resource_pattern_type=PATTERNS[pattern or "literal"],
            principal=principal,
            host=host,
            operation=OPERATIONS[operation],
            permission_type=DENY if deny else ALLOW,
        )
        for (kind, name), principal, host, operation in product(resources, principals, hosts or ("*",), operations)
    ]
    with cluster(bootstrap_server) as client:
        results = client.call_any(CreateAclsRequest(creations=creations)).results
    _check((result.error_code, result.error_message) for result in results)
    added = [_facts((each.resource_type, each.resource_name, each.resource_pattern_type), each) for each in creations]
    listing(added, lambda: click.echo(f"Added {counted(len(added), 'ACL')}."))


def _filter_options(function: F) -> F:
    """Which ACLs; what is not named is any."""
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
                type=click.Choice(list(_HOW)),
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
    resources: list[tuple[int, str | None]] = [*_resources(options)] or [(ANY, None)]
    return [
        DeleteAclsFilter(
            resource_type_filter=kind,
            resource_name_filter=name,
            pattern_type_filter=_HOW[pattern],
            principal_filter=principal,
            host_filter=host,
            operation=ANY if operation is None else OPERATIONS[operation],
            permission_type=ANY if permission is None else PERMISSIONS[permission],
        )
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
    found: dict[str, dict[str, object]] = {}
    with cluster(bootstrap_server) as client:
        for each in _filters(**options):
            request = DescribeAclsRequest(**{field.name: getattr(each, field.name) for field in each.FIELDS})
            answer = client.call_any(request)
            _check([(answer.error_code, answer.error_message)])
            for resource in answer.resources:
                about = (resource.resource_type, resource.resource_name, resource.pattern_type)
                found.update((_text(about, acl), _facts(about, acl)) for acl in resource.acls)
    for text, facts in sorted(found.items()):
        say(text, **facts)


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
        results = client.call_any(DeleteAclsRequest(filters=filters)).filter_results
    _check((result.error_code, result.error_message) for result in results)
    removed = [acl for result in results for acl in result.matching_acls]
    _check((acl.error_code, acl.error_message) for acl in removed)
    for acl in removed:
        about = (acl.resource_type, acl.resource_name, acl.pattern_type)
        say(_text(about, acl), **_facts(about, acl))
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
            raise CommandError(f"the * in --host {host!r} is no wildcard; repeat --host for each address", exit_code=2)
    for principal in principals:  # the name in a certificate can have a star
        if "*" in principal and principal.partition(":")[2] != "*":
            warn(f"the * in --principal {principal!r} is no wildcard, so the ACL applies to exactly this name")


def _text(about: tuple[int, str, int], acl: Any) -> str:
    how = "" if about[2] == LITERAL else f" ({_PATTERN_NAMES[about[2]]})"
    return "{resource} {name}{how}: {permission} {principal} {operation} from {host}".format(
        how=how, **_facts(about, acl)
    )


def _facts(about: tuple[int, str, int], acl: Any) -> dict[str, object]:
    kind, name, pattern = about
    return {
        "resource": ResourceType(kind).name.lower().replace("_", "-"),
        "name": name,
        "pattern": _PATTERN_NAMES[pattern],
        "permission": _PERMISSION_NAMES[acl.permission_type],
        "principal": acl.principal,
        "operation": _OPERATION_NAMES[acl.operation],
        "host": acl.host,
    }


def _check(errors: Iterable[tuple[int, str | None]]) -> None:
    for code, message in errors:
        check_code(code, message)
