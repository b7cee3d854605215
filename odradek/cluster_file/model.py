"""What cluster files declare. None stands for a section that is not written, and is therefore left alone."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from odradek.client.admin.acls import LITERAL, AclRule
from odradek.client.admin.quotas import QuotaEntity
from odradek.client.errors import CommandError
from odradek.network.inputs.text_files import TextError, read_text

if TYPE_CHECKING:
    from odradek.schemas.registry.admin import Json

__all__ = ["AclRule", "Declaration", "QuotaEntity", "SchemaSpec", "Secret", "SubjectSpec", "TopicSpec", "UserSpec"]

MIN_ISR = "min.insync.replicas"
DEFAULT_MECHANISM = "SCRAM-SHA-512"
REGISTRY_ITSELF = ""
"""In place of a subject: the scope of the default compatibility level."""


@dataclass(frozen=True, slots=True)
class TopicSpec:
    partitions: int | None = None
    replication_factor: int | None = None
    configs: dict[str, str] | None = None

    def capped(self, brokers: int) -> TopicSpec:
        """The same topic, with no more replicas than `brokers`, and no higher minimum ISR than replicas."""
        factor, configs = self.replication_factor and min(self.replication_factor, brokers), self.configs
        most = brokers if factor is None or factor == self.replication_factor else factor
        if configs and (least := configs.get(MIN_ISR, "").strip()).isdecimal() and int(least) > most:
            configs = configs | {MIN_ISR: str(most)}
        return TopicSpec(self.partitions, factor, configs)


@dataclass(frozen=True, slots=True)
class Secret:
    """Where a password is: in an environment variable, in the first line of a file, or, for an invented one, here."""

    env: str | None = None
    file: Path | None = None
    text: str | None = field(default=None, repr=False)

    def __str__(self) -> str:
        return f"the variable {self.env}" if self.env else f"the file {self.file}"

    def read(self) -> str | None:
        """The password; None if it is missing or empty. Raises CommandError for a file that cannot be read."""
        if self.file is None:
            return self.text or os.environ.get(self.env or "") or None
        try:
            return read_text(self.file).partition("\n")[0] or None
        except FileNotFoundError:
            return None
        except (OSError, TextError) as error:
            raise CommandError(f"password file {self.file}: {error}", exit_code=2) from None


def variable_stem(user: str) -> str:
    """How the variable begins that an export names for a user's password."""
    return re.sub("[^A-Z0-9]", "_", user.upper())


@dataclass(frozen=True, slots=True)
class UserSpec:
    """A SCRAM user. `mechanisms` has the iterations of each credential, or None where any number will do."""

    password: Secret
    mechanisms: dict[str, int | None] | None = None


class SchemaLink(NamedTuple):
    """A reference to a version of a subject: by its number, by its file, or else the subject's current schema."""

    subject: str
    spelling: str
    """The subject as the reference has it, which may be without the context of the schema that refers to it."""
    version: int | None = None
    file: Path | None = None


@dataclass(frozen=True, slots=True)
class SchemaSpec:
    """A schema file. `content` has the fields of a registration; `references` is by the name that the schema uses."""

    file: Path
    content: Json
    references: dict[str, SchemaLink] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SubjectSpec:
    """The schemas that a subject must have, the current one last."""

    schemas: tuple[SchemaSpec, ...] = ()
    compatibility: str | None = None


@dataclass(frozen=True)
class Declaration:
    """The objects of some files, by name. `acls` is by principal, and `groups` has the configs of each group."""

    topics: dict[str, TopicSpec] = field(default_factory=dict)
    users: dict[str, UserSpec] = field(default_factory=dict)
    acls: dict[str, frozenset[AclRule]] = field(default_factory=dict)
    quotas: dict[QuotaEntity, dict[str, float]] = field(default_factory=dict)
    groups: dict[str, dict[str, str]] = field(default_factory=dict)
    subjects: dict[str, SubjectSpec] = field(default_factory=dict)
    origins: Mapping[tuple[str, ...], str] = field(default_factory=dict, compare=False, repr=False)
    """`FILE:LINE` of each object, such as ("topic", "orders"), and of each config, which adds its key."""

    def where(self, kind: str, name: str, key: str | None = None) -> str:
        """An object for a message, with its file and line, or those of one of its configs."""
        origin = self.origins.get((kind, name, key or "")) or self.origins.get((kind, name))
        return f"{origin}: {kind} {name}" if origin else f"{kind} {name}"

    def only_topics(self, names: Collection[str]) -> Declaration:
        """Only these topics, with the ACLs that apply to any of them."""
        literal = {*names, "*"} if names else set()

        def applies(rule: AclRule) -> bool:
            is_named = rule.name in literal if rule.pattern == LITERAL else any(map(rule.covers, names))
            return rule.resource == "topic" and is_named

        acls = {principal: kept for principal, own in self.acls.items() if (kept := frozenset(filter(applies, own)))}
        return Declaration({name: spec for name, spec in self.topics.items() if name in literal}, acls=acls)

    def capped(self, brokers: int) -> Declaration:
        """The same for a cluster of only so many brokers."""
        return replace(self, topics={name: spec.capped(brokers) for name, spec in self.topics.items()})
