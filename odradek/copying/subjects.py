"""Whole subjects of a schema registry as a value, which a backup stores and another registry imports.

It includes the highest id, because an id that the target gave to another schema would make old records decode wrongly.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import asdict, dataclass, field, replace

from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import UNSUPPORTED_CONFIGS, Json, RegistryAdmin, Version
from odradek.schemas.registry.copying import Report, carry_out, plan_import, references_of
from odradek.schemas.registry.reserving import highest_ids, release_placeholders, reserve_ids
from odradek.schemas.registry.subjects import context_of

VersionKey = tuple[str, int]

_SKIPPED_IDS = 1_000


@dataclass(frozen=True)
class Subjects:
    """Versions of subjects, with all versions that they refer to."""

    versions: list[Version] = field(default_factory=list)
    deleted: list[VersionKey] = field(default_factory=list)
    """The versions that are soft-deleted."""
    configs: dict[str, Json] = field(default_factory=dict)
    """By subject or context. The registry's own is under the empty name."""
    highest_ids: dict[str, int] = field(default_factory=dict)
    """The highest id that was ever assigned, by the prefix of the context."""

    def to_json(self) -> Json:
        return asdict(self)

    @classmethod
    def from_json(cls, stored: Json) -> Subjects:
        versions = [Version(*row) for row in stored["versions"]]
        return cls(versions, [(name, at) for name, at in stored["deleted"]], stored["configs"], stored["highest_ids"])

    def of_topics(self, topics: Collection[str], ids: Collection[int] = ()) -> Subjects:
        """Return the subjects that are named after these topics or have one of these ids, and those they refer to."""
        return self.with_subjects(
            {it.subject for it in self.versions if it.id in ids or is_subject_of(it.subject, topics)}
        )

    def with_subjects(self, names: set[str]) -> Subjects:
        """Return these subjects, and those that they refer to."""
        while True:
            versions = [each for each in self.versions if each.subject in names]
            referred = {subject for each in versions for subject, _ in references_of(each)}
            if referred <= names:
                break
            names = names | referred
        configs = {scope: each for scope, each in self.configs.items() if scope in names}
        return Subjects(versions, [each for each in self.deleted if each[0] in names], configs, self.highest_ids)


def is_subject_of(subject: str, topics: Collection[str]) -> bool:
    """Whether a subject is named after one of the topics: as TOPIC-key, TOPIC-value or TOPIC-RECORD."""
    return subject.removeprefix(context_of(subject)).rpartition("-")[0] in topics


def read_subjects(
    registry: RegistryAdmin, names: Iterable[str] | None = None, known: Subjects | None = None
) -> Subjects:
    """Read these subjects and those that they refer to, or else the whole registry. Raises RegistryError.

    A version that is `known` from a recent call is not read again.
    """
    held = {each[:2]: each for each in (known or Subjects()).versions}
    pending = sorted(registry.subjects(deleted=True) if names is None else names)
    found, seen = Subjects(), set()
    while pending:
        if (subject := pending.pop()) in seen:
            continue
        seen.add(subject)
        numbers = registry.versions(subject, deleted=True)
        live = registry.versions(subject)  # afterwards, so that a new version is not taken for a deleted one
        versions = [held.get((subject, at)) or registry.version(subject, at, deleted=True) for at in numbers]
        found.versions.extend(versions)
        found.deleted.extend((subject, number) for number in numbers if number not in live)
        pending += [name for each in versions for name, _ in references_of(each)]
    own = context_of(registry.subject or "")
    contexts = [] if names is not None else [own] if own else ["", *registry.contexts()]
    for scope in contexts + sorted(seen):
        if config := {name: each for name, each in registry.config(scope).items() if name not in UNSUPPORTED_CONFIGS}:
            found.configs[scope] = config
    found.versions.sort(key=lambda each: each[:2])
    return replace(found, deleted=sorted(found.deleted), highest_ids=highest_ids(registry, found.versions))


def import_subjects(
    registry: RegistryAdmin, subjects: Subjects, prepare: Callable[[list[str]], None] | None = None
) -> int:
    """Give each id its meaning, and return how many versions were missing. Raises RegistryError.

    Nothing is changed if the registry has another schema under one of the ids or versions. A subject that the registry
    has keeps its config, and so does a registry that has any subject. `prepare` is given the subjects that are about
    to be created.
    """
    release_placeholders(registry, subjects.highest_ids)
    report = Report()
    plan = plan_import(subjects.versions, subjects.deleted, registry, report)
    if not report.uncompared:
        reserve_ids(registry, subjects.highest_ids, plan.imports)
        # Before the versions, because a repeated import leaves the configs of existing subjects alone.
        existing = set(registry.subjects(deleted=True))
        if prepare is not None:
            prepare(sorted({each.subject for each in plan.imports} - existing))
        _configure_new(registry, subjects.configs, existing, report)
        carry_out(plan, registry, report, lambda _: None)
    if problems := report.uncompared + report.failed:
        raise RegistryError("; ".join(problems))
    return len(plan.imports)


def skip_ids(registry: RegistryAdmin) -> None:
    """Leave the ids unused that a lost registry may have assigned since it was last copied. Raises RegistryError."""
    highest = {"": 0} | read_subjects(registry).highest_ids
    release_placeholders(registry, highest)
    reserve_ids(registry, {context: schema_id + _SKIPPED_IDS for context, schema_id in highest.items()})


def _configure_new(registry: RegistryAdmin, configs: dict[str, Json], existing: set[str], report: Report) -> None:
    for scope, config in sorted(configs.items()):
        is_shared = scope == context_of(scope)
        if not (existing if is_shared else scope in existing):
            with report.step(f"set the config of {scope or 'the registry'}", registry):
                registry.set_config(scope, config if is_shared else config | registry.config(scope))
