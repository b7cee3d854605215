"""The subjects of the schema registry. The registry decides whether two schemas are the same."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Self

from odradek.cluster_file.edits import Drift, Edit, Findings, Objection, Phase, Site
from odradek.cluster_file.model import REGISTRY_ITSELF, Declaration, SchemaLink, SchemaSpec, SubjectSpec
from odradek.cluster_file.reading import in_order, position_of
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import INVALID_SCHEMA, LATEST, Json, RefusedError, RegistryAdmin

_DENIED = (401, 403)
_READ_ONLY = 42205
_Subjects = dict[str, SubjectSpec]


@dataclass(frozen=True)
class LevelEdit(Edit):
    subject: str
    level: str
    AT_ONCE = 1

    @classmethod
    def check(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        return [_probe(lambda: _registry(site).set_config(edits[0].subject, {"compatibility": "CHECK"}))]

    @classmethod
    def send(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        (edit,) = edits
        return [_attempt(lambda: _registry(site).set_config(edit.subject, {"compatibility": edit.level}))]


@dataclass(frozen=True)
class Registration(Edit):
    schema: SchemaSpec
    subjects: _Subjects
    AT_ONCE = 1

    @classmethod
    def check(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        return [_probe(lambda: _registry(site).register(edits[0].name, {"schema": "{"}))]

    @classmethod
    def send(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        (edit,), registry = edits, _registry(site)

        def register() -> None:
            if (content := _SchemaFinder(registry, edit.subjects).content_of(edit.schema)) is None:
                raise RegistryError("a schema that it refers to is not registered")
            registry.register(edit.name, content)

        return [_attempt(register)]


def _registry(site: Site) -> RegistryAdmin:
    assert site.registry is not None
    return site.registry


def _attempt(call: Callable[[], object]) -> Objection | None:
    try:
        call()
    except RegistryError as error:
        return Objection(str(error))
    return None


def _probe(invalid_call: Callable[[], object]) -> Objection | None:
    """The API has no dry run, but a registry checks the login's rights before it finds that a request is invalid."""
    try:
        invalid_call()
    except RefusedError as error:
        if error.status in _DENIED or error.code == _READ_ONLY:
            return Objection(str(error), is_denial=error.status in _DENIED)
    return None


class _SchemaFinder:
    """Finds the versions that declared schemas have in a registry. Its methods raise RegistryError."""

    def __init__(self, registry: RegistryAdmin, subjects: _Subjects) -> None:
        self._registry = registry
        self._subjects = subjects
        self._versions: dict[tuple[str, int], int | None] = {}

    def version_of(self, subject: str, position: int) -> int | None:
        """None if the schema is not registered."""
        if (subject, position) not in self._versions:
            content, look_up = self.content_of(self._subjects[subject].schemas[position]), self._registry.look_up
            found = content and (look_up(subject, content) or look_up(subject, content, normalize=True))
            self._versions[subject, position] = found.version if found else None
        return self._versions[subject, position]

    def content_of(self, schema: SchemaSpec) -> Json | None:
        """The fields that register a schema; None while one that it refers to is not registered."""
        references = [
            {"name": name, "subject": link.spelling, "version": self._linked(link)}
            for name, link in schema.references.items()
        ]
        if any(each["version"] is None for each in references):
            return None
        return schema.content | ({"references": references} if references else {})

    def _linked(self, link: SchemaLink) -> int | None:
        if (position := position_of(link, self._subjects)) is not None:
            return self.version_of(link.subject, position)
        if link.subject in self._subjects and link.version not in (None, *self._registry.versions(link.subject)):
            return None  # the files may yet register it
        return self._registry.version(link.subject, link.version or LATEST).version


def compare_subjects(site: Site, declaration: Declaration, findings: Findings) -> Iterator[Edit]:
    registry = _registry(site)
    skipped = {f"{topic}-{part}" for topic in findings.skipped_topics for part in ("key", "value")}
    subjects = declaration.subjects
    finder = _SchemaFinder(registry, subjects)
    for name, spec in subjects.items():
        if name not in skipped and spec.compatibility and (level := _own_level(registry, name)) != spec.compatibility:
            kind = "registry" if name == REGISTRY_ITSELF else "subject"
            drift = Drift(kind, name, "compatibility", level, spec.compatibility, _risk(registry, name, spec))
            yield LevelEdit(Phase.LEVELS, (drift,), name, spec.compatibility)
    for name, position in (each for each in in_order(subjects) if each[0] not in skipped):
        schema, where = subjects[name].schemas[position], declaration.where("subject", name)
        try:
            if (version := finder.version_of(name, position)) is None:
                _check_schema(registry, subjects, name, finder.content_of(schema), where, findings)
                drift = Drift("subject", name, "schema", None, schema.file.name)
                yield Registration(Phase.SCHEMAS, (drift,), schema, subjects)
            elif schema is subjects[name].schemas[-1] and version < (latest := max(registry.versions(name), default=0)):
                findings.notes.append(f"{schema.file.name} is version {version} of {name}, whose latest is {latest}")
        except RefusedError as error:
            file = f"{schema.file.name}: " if error.code == INVALID_SCHEMA else ""
            findings.problems.append(f"{where}: {file}{error}")


def _own_level(registry: RegistryAdmin, subject: str) -> str | None:
    level: str | None = registry.config(subject).get("compatibility")
    return level


def _level_in_force(registry: RegistryAdmin, subject: str) -> str:
    return str(registry.config(subject, inherited=True).get("compatibility", "BACKWARD"))


def _risk(registry: RegistryAdmin, subject: str, spec: SubjectSpec) -> str:
    """The harm of a new level that drops a comparison with registered schemas; empty if it drops none."""
    if _promises(_level_in_force(registry, subject)) <= _promises(spec.compatibility or "NONE"):
        return ""
    is_used = registry.subjects() if subject == REGISTRY_ITSELF else registry.versions(subject)
    return "a weaker level admits schemas that consumers cannot read" if is_used else ""


def _check_schema(
    registry: RegistryAdmin, subjects: _Subjects, name: str, content: Json | None, where: str, findings: Findings
) -> None:
    """A registry compares only by the level that is in force, and only with references that it has."""
    if content is None:
        if registry.versions(name):
            findings.notes.append(f"the new schema of {name} can be checked only after those that it refers to")
        return
    reasons = registry.incompatibilities(name, content, None)
    if registry.versions(name):
        now = _level_in_force(registry, name)
        default = subjects.get(REGISTRY_ITSELF, SubjectSpec()).compatibility
        then = subjects[name].compatibility or _own_level(registry, name) or default or now
        is_decided = _promises(now) <= _promises(then) if reasons else _promises(then) <= _promises(now)
        if not is_decided:
            if then != "NONE":
                findings.notes.append(f"the new schema of {name} can be checked only once its level is {then}")
            return
    if reasons:
        findings.problems.append(f"{where}: the registry refuses the schema: {'; '.join(reasons)}")


def _promises(level: str) -> set[str]:
    """The comparisons that a level makes."""
    way, _, transitive = level.partition("_")
    ways = {"NONE": [], "FULL": ["BACKWARD", "FORWARD"]}.get(way, [way])
    return {f"{each}{reach}" for each in ways for reach in ("", transitive)}
