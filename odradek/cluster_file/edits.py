"""What the sections of a comparison share: the cluster that they look at, and the changes that they propose."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum, auto
from functools import cached_property
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple, Protocol, Self, TypeVar

from odradek.client.admin.configs import BROKER_RESOURCE, describe_configs
from odradek.client.admin.origins import is_odradek
from odradek.client.admin.permissions import ALTER, authorized_operations
from odradek.client.cures import describe
from odradek.network.protocol.errors import ErrorCode

if TYPE_CHECKING:
    from odradek.network.client.cluster_client import ClusterClient
    from odradek.network.protocol.message import Request
    from odradek.schemas.registry.admin import RegistryAdmin

T = TypeVar("T")

DENIALS = frozenset(
    {ErrorCode.CLUSTER_AUTHORIZATION_FAILED, ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.GROUP_AUTHORIZATION_FAILED}
)
_MADE_MEANWHILE = frozenset({ErrorCode.TOPIC_ALREADY_EXISTS, ErrorCode.INVALID_PARTITIONS})


class Resizer(Protocol):
    """Gives topics other replication factors. Its methods raise CommandError."""

    def check(self, factors: Mapping[str, int]) -> None: ...

    def change(self, factors: Mapping[str, int]) -> None: ...


@dataclass(frozen=True)
class Site:
    """The cluster that files are applied to, and what may be done there."""

    client: ClusterClient
    registry: RegistryAdmin | None = None
    security: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The Java settings with which `client` connects. They name the running login, and serve to try passwords."""
    factors: Resizer | None = None
    """Without one, existing topics keep their replication factors."""
    revocable: Collection[str] = ()
    """The principals that lose ACLs although they are `User:*` or the running login."""
    sets_passwords: bool = False
    """Whether passwords that cannot be tried are set."""
    adds_only: bool = False
    """Whether all that exists stays as it is."""
    broker: int | None = None
    """The broker whose view is read; None for any."""

    @cached_property
    def is_odradek(self) -> bool:
        return is_odradek(self.client)

    @cached_property
    def may_allow_everyone(self) -> bool:
        """Whether a resource without ACLs may be open to all.

        Kafka and earlier releases hide the setting's value, so there it counts as true if it is present.
        """
        keys, brokers = ["allow.everyone.if.no.acl.found"], self.client.metadata([]).brokers
        results = (describe_configs(self.client, BROKER_RESOURCE, [str(each)], keys)[0] for each in brokers)
        try:
            return any(each.error_code or any(it.value != "false" for it in each.configs) for each in results)
        except OSError:
            return True

    def ask(self, request: Request) -> Any:
        """The response to a request that only reads."""
        return self.client.call_any(request) if self.broker is None else self.client.call_broker(self.broker, request)


class Phase(IntEnum):
    """The order of changes. At no moment is anyone let in, or locked out, who is not so before or after them all."""

    # The registry cannot check every schema beforehand, so it is changed while nothing else has been.
    LEVELS = auto()
    SCHEMAS = auto()
    TOPICS = auto()
    PARTITIONS = auto()
    CONFIGS = auto()
    QUOTAS = auto()
    NEW_ACLS = auto()
    PASSWORDS = auto()
    OLD_ALLOWS = auto()
    OLD_DENIES = auto()
    REPLICAS = auto()
    CONFIGS_OF_NEW_REPLICAS = auto()
    OWN_ACLS = auto()
    OWN_PASSWORD = auto()


class Drift(NamedTuple):
    """One difference between the files and the cluster. `risk` is empty unless the change can do harm."""

    kind: str
    name: str
    attribute: str
    before: str | None
    after: str | None
    risk: str = ""

    def __str__(self) -> str:
        sign = "+" if self.before is None else "-" if self.after is None else "~"
        values = " -> ".join(each for each in (self.before, self.after) if each is not None)
        detail = " ".join(filter(None, (self.attribute, values)))
        return f"{sign} {self.kind} {self.name}".rstrip() + (f": {detail}" if detail else "")


class Objection(NamedTuple):
    """Why a change is refused."""

    text: str
    is_denial: bool = False
    """Whether only the login's rights are at fault."""
    may_pass: bool = False
    """Whether the comparison may have missed a change that was made a moment ago, or since."""


@dataclass
class Findings:
    """What a comparison has to say besides its changes. A problem stops everything; a note does not."""

    problems: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    skipped_topics: set[str] = field(default_factory=set)


@dataclass(frozen=True)
class Edit:
    """A change that the cluster makes or refuses as a whole. A subclass knows how to request it."""

    phase: Phase
    drifts: tuple[Drift, ...]
    AT_ONCE: ClassVar[int] = 200
    """The highest total `weight` for one call of `send`, which must end within a request's time."""

    @property
    def weight(self) -> int:
        return 1

    @property
    def kind(self) -> str:
        return self.drifts[0].kind

    @property
    def name(self) -> str:
        return self.drifts[0].name

    @property
    def needs(self) -> str:
        """The right that the change takes."""
        return "Alter on the cluster"

    @classmethod
    def check(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        """What would be said against each of the edits. By default, only Alter on the cluster is checked."""
        may_alter = authorized_operations(site.client, [])[0] >> ALTER & 1
        return [each.objection(0 if may_alter else ErrorCode.CLUSTER_AUTHORIZATION_FAILED, None) for each in edits]

    @classmethod
    def send(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        """Make the changes, and return what was said against each."""
        raise NotImplementedError

    def objection(self, code: int, message: str | None) -> Objection | None:
        """An error code and message of the protocol as an objection."""
        if code in DENIALS:
            return Objection(f"the login needs {self.needs}", is_denial=True)
        return Objection(plain_error(code, message), may_pass=code in _MADE_MEANWHILE) if code else None


@dataclass(frozen=True)
class ValidatedEdit(Edit):
    """An edit whose request has the flag `validate_only`."""

    @classmethod
    def request(cls, site: Site, edits: Sequence[Self], *, validate_only: bool) -> list[tuple[int, str | None]]:
        """The error code and message of each edit."""
        raise NotImplementedError

    @classmethod
    def check(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        return objections(edits, cls.request(site, edits, validate_only=True))

    @classmethod
    def send(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        return objections(edits, cls.request(site, edits, validate_only=False))


def objections(edits: Sequence[Edit], results: Sequence[tuple[int, str | None]]) -> list[Objection | None]:
    return [edit.objection(*result) for edit, result in zip(edits, results, strict=True)]


def plain_error(code: int, message: str | None) -> str:
    """The text of an error, without advice that is about the options of other commands."""
    error = ErrorCode.of(code)
    if error in (ErrorCode.TOPIC_ALREADY_EXISTS, ErrorCode.INVALID_REPLICATION_FACTOR, ErrorCode.INVALID_CONFIG):
        return f"{message or error.message} ({error.name})"
    return describe(code, message)


def changed_keys(
    present: Mapping[str, T], wanted: Mapping[str, T], is_same: Callable[[str], bool], *, adds_only: bool
) -> dict[str, T | None]:
    """The values to set, and None for each key to remove. `is_same` is asked of the keys that both have."""
    changes: dict[str, T | None] = {
        key: value for key, value in wanted.items() if key not in present or not (adds_only or is_same(key))
    }
    return changes | dict.fromkeys([] if adds_only else sorted(present.keys() - wanted.keys()))
