"""Kafka's `AclAuthorizer`: super users, then the ACLs in ZooKeeper, by the rules in `index.py`.

Every decision goes to `kafka.authorizer.logger`. Denials of what was asked for are logged at INFO, permissions at
DEBUG; what is only asked to filter an answer, or to fill an authorized-operations field, is logged at a level below
DEBUG.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.broker.cluster.zookeeper_errors import client_error_of
from odradek.broker.security.acl.bindings import (
    LITERAL,
    OPERATION_NAMES,
    PERMISSION_NAMES,
    PREFIXED,
    TYPE_NAMES,
    Binding,
    BindingFilter,
    Entry,
    Pattern,
    check_principal,
)
from odradek.broker.security.acl.index import AclIndex
from odradek.broker.security.acl.store import AclStore, Change
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.network.protocol.api import API
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.subnets import FEATURE, is_subnet, subnet_refusal

if TYPE_CHECKING:
    from odradek.controller.zk.client import ZkClient
    from odradek.network.server.connections.connection_info import ConnectionInfo
    from odradek.timer.clock import Clock
    from odradek.timer.worker import Workers

AUTHORIZER_LOGGER: Final = "kafka.authorizer.logger"
TRACE: Final = logging.DEBUG - 5

logger = logging.getLogger(AUTHORIZER_LOGGER)

SUPER_USERS: Final = "super.users"
ZOOKEEPER_URL: Final = "authorizer.zookeeper.url"


def parse_super_users(text: str) -> frozenset[str]:
    """Principals separated by `;`. Raises ValueError."""
    return frozenset(check_principal(each.strip()) for each in text.split(";") if each.strip())


class _Addition:
    """Adds entries. `lacking` has those that any attempt found missing, since a failed write may have lasted."""

    def __init__(self, added: frozenset[Entry]) -> None:
        self.added = added
        self.lacking: frozenset[Entry] = frozenset()

    def __call__(self, entries: frozenset[Entry]) -> frozenset[Entry]:
        self.lacking |= self.added - entries
        return entries | self.added


class _Removal:
    """Removes the entries that any of the numbered filters admits. `removed` has the first such filter of each."""

    def __init__(self, filters: Mapping[int, BindingFilter]) -> None:
        self.filters = filters
        self.removed: dict[Entry, int] = {}

    def __call__(self, entries: frozenset[Entry]) -> frozenset[Entry]:
        self.removed.clear()
        for entry in sorted(entries):
            for number, wanted in self.filters.items():
                if wanted.entry.admits(entry):
                    self.removed[entry] = number
                    break
        return entries - self.removed.keys()


class Deletion(NamedTuple):
    """The result of one filter. It has an error if any of its patterns could not be read or written."""

    error: ApiError | None
    matching: list[tuple[Binding, ApiError | None]]


class AclAuthorizer:
    """An `Authorizer` with ACLs that can be described and changed (`AclAdmin`)."""

    allows_everything = False

    def __init__(
        self,
        zk: ZkClient,
        clock: Clock,
        *,
        super_users: frozenset[str] = frozenset(),
        allow_if_no_acl: bool = False,
        workers: Workers | None = None,
    ) -> None:
        """Build the authorizer, which has no ACLs until `start`."""
        self._zk = zk
        self._super_users = super_users
        self._index = AclIndex(allow_if_no_acl)
        self._store = AclStore(zk, clock, self._index.put, workers)

    def start(self) -> None:
        """Read the ACLs and follow them. Raises `ZkError` and ValueError."""
        self._store.start()

    def close(self) -> None:
        """Stop following changes of the ACLs in ZooKeeper."""
        self._store.close()

    @property
    def acl_version(self) -> int:
        """A number that grows with every change of the ACLs, so that cached decisions can be made again."""
        return self._index.version

    # ------------------------------------------------------------------ decisions

    def authorize(
        self,
        connection: ConnectionInfo,
        operation: Operation,
        resource: ResourceType,
        name: str,
        *,
        explicit: bool = True,
    ) -> bool:
        principal = connection.principal
        allowed = principal in self._super_users or self._index.decide(
            principal, connection.client_host, operation, resource, name
        )
        self._log(connection, operation, resource, f"LITERAL:{name}", allowed, explicit)
        return allowed

    def authorize_any(self, connection: ConnectionInfo, operation: Operation, resource: ResourceType) -> bool:
        principal = connection.principal
        if principal in self._super_users:
            return True
        allowed = self._index.decide_any(principal, connection.client_host, operation, resource)
        self._log(connection, operation, resource, "UNKNOWN:NONE", allowed, True, 0)
        return allowed

    def _log(
        self,
        connection: ConnectionInfo,
        operation: Operation,
        resource: ResourceType,
        what: str,
        allowed: bool,
        explicit: bool,
        count: int = 1,
    ) -> None:
        level = TRACE if not explicit else logging.DEBUG if allowed else logging.INFO
        if not logger.isEnabledFor(level):
            return
        api = API.get(connection.api_key)
        logger.log(
            level,
            "Principal = %s is %s Operation = %s from host = %s on resource = %s:%s for request = %s "
            "with resourceRefCount = %d",
            connection.principal,
            "Allowed" if allowed else "Denied",
            OPERATION_NAMES[operation],
            connection.client_host,
            TYPE_NAMES[resource],
            what,
            connection.api_key if api is None else api.name,
            count,
        )

    # ------------------------------------------------------------------ ACLs

    def acls(self, wanted: BindingFilter) -> dict[Pattern, list[Entry]]:
        """The ACLs that a filter means."""
        found: dict[Pattern, list[Entry]] = {}
        for pattern, entries in self._index.snapshot().items():
            if wanted.pattern.admits(pattern):
                chosen = [entry for entry in sorted(entries) if wanted.entry.admits(entry)]
                if chosen:
                    found[pattern] = chosen
        return found

    def create_acls(
        self, bindings: Sequence[Binding], on_existing: Callable[[Iterable[Binding]], None] = lambda _: None
    ) -> list[ApiError | None]:
        """Add ACLs, and return the error or None for each. Those that exist already go to `on_existing`."""
        lacking = self._without_subnets() if any(is_subnet(each.entry.host) for each in bindings) else []
        errors: list[ApiError | None] = [self._fault(binding, lacking) for binding in bindings]
        by_pattern: dict[Pattern, list[int]] = {}
        for number, binding in enumerate(bindings):
            if errors[number] is None:
                by_pattern.setdefault(binding.pattern, []).append(number)
        additions = {
            it: _Addition(frozenset(bindings[at].entry for at in numbers)) for it, numbers in by_pattern.items()
        }
        failures = self._change(additions)
        for pattern, addition in additions.items():
            on_existing(Binding(pattern, entry) for entry in addition.added - addition.lacking)
            for number in by_pattern[pattern]:
                errors[number] = failures.get(pattern)
        return errors

    def _without_subnets(self) -> list[int]:
        """The registered brokers that would ignore an ACL for a subnet. Raises `ZkError`."""
        self._zk.sync()
        return [each.id for each in self._zk.brokers().values() if FEATURE not in each.features]

    def _fault(self, binding: Binding, without_subnets: Sequence[int]) -> ApiError | None:
        pattern, entry = binding
        if (
            pattern.resource_type not in TYPE_NAMES
            or pattern.pattern_type not in (LITERAL, PREFIXED)
            or entry.operation not in OPERATION_NAMES
            or entry.permission not in PERMISSION_NAMES
            or "/" in pattern.name
        ):
            return ApiError(ErrorCode.INVALID_REQUEST, "Failed to create ACL")
        try:
            check_principal(entry.principal)
        except ValueError:
            return ApiError(ErrorCode.UNKNOWN_SERVER_ERROR)
        return subnet_refusal(entry.host, without_subnets) if is_subnet(entry.host) else None

    def delete_acls(self, filters: Sequence[BindingFilter]) -> list[Deletion]:
        """Remove the ACLs that match each filter. An ACL is listed under its first filter. Raises `ZkError`."""
        named = [wanted.pattern.exact() for wanted in filters]
        removals: dict[Pattern, _Removal] = {}
        for pattern in dict.fromkeys(chain(*named, () if all(named) else self._store.patterns())):
            concerned = {number: wanted for number, wanted in enumerate(filters) if wanted.pattern.admits(pattern)}
            if concerned and "/" not in pattern.name and pattern.name:
                removals[pattern] = _Removal(concerned)
        failures = self._change(removals)
        errors = {number: error for pattern, error in failures.items() for number in removals[pattern].filters}
        results = [Deletion(errors.get(number), []) for number in range(len(filters))]
        for pattern, removal in removals.items():
            for entry, number in removal.removed.items():
                results[number].matching.append((Binding(pattern, entry), failures.get(pattern)))
        return results

    def _change(self, changes: Mapping[Pattern, Change]) -> dict[Pattern, ApiError]:
        errors = self._store.change_all(changes)
        for error in errors.values():
            logger.error("an ACL could not be changed: %s", error)
        return {pattern: ApiError(*client_error_of(error)) for pattern, error in errors.items()}
