"""Copies the schemas of one registry to another, with the same ids and version numbers.

Each run derives its work from what the two registries hold, so it completes a run that was interrupted.
"""

from __future__ import annotations

import contextlib
import graphlib
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field, replace

from odradek.reporting.plurals import first_few
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import UNSUPPORTED_CONFIGS, Json, RefusedError, RegistryAdmin, Version
from odradek.schemas.registry.subjects import context_of, qualified

_IMPORT = "IMPORT"
_SHOWN_CONFLICTS = 10

_Key = tuple[str, int]


@dataclass(frozen=True)
class Report:
    """What a copy has left undone. It goes on after each of these."""

    failed: list[str] = field(default_factory=list)
    uncompared: list[str] = field(default_factory=list)
    """The versions whose id the target has with another text, of which it cannot say whether it means the same."""

    @contextlib.contextmanager
    def step(self, what: str, registry: RegistryAdmin) -> Iterator[None]:
        """Note a failure of one step. Raises RegistryError if the registry no longer responds at all."""
        try:
            yield
        except RegistryError as error:
            if not isinstance(error, RefusedError):
                registry.config("")
            self.failed.append(f"cannot {what}: {error}")


@dataclass(frozen=True)
class _Inventory:
    versions: dict[_Key, Version]
    deleted: set[_Key]

    @classmethod
    def read(cls, registry: RegistryAdmin, report: Report | None = None) -> _Inventory:
        """Read all versions of a registry. With `report`, a version that the registry does not return is left out."""
        found = cls({}, set())
        for subject in registry.subjects(deleted=True):
            numbers = registry.versions(subject, deleted=True)
            live = set(registry.versions(subject))  # afterwards, so that a new version is not taken for a deleted one
            for number in numbers:
                what = f"read version {number} of {subject}"
                with report.step(what, registry) if report else contextlib.nullcontext():
                    found.versions[subject, number] = registry.version(subject, number, deleted=True)
            found.deleted.update((subject, number) for number in numbers if number not in live)
        return found


@dataclass(frozen=True)
class CopyPlan:
    """The changes to the target, in the order in which they are made."""

    imports: list[Version]
    """Each after the versions that it refers to, and after the earlier versions of its subject."""
    modes: dict[str, str]
    """The mode that a subject has afterwards, if it is or will be in IMPORT mode; empty for none."""
    deletions: list[Version]
    configs: dict[str, Json]
    present: int
    """The number of versions that the target already has."""


def plan_copy(source: RegistryAdmin, target: RegistryAdmin, report: Report) -> CopyPlan:
    """Plan what to copy from the source to the target, and change nothing.

    Raises RegistryError, including if the target uses an id or a version for another schema.
    """
    wanted = _Inventory.read(source, report)
    plan = _plan_versions(wanted, _Inventory.read(target), target, report)
    deleting = {each.subject for each in plan.deletions}  # deleting the last version also deletes the subject's config
    configs = {}
    for scope in ("", *source.contexts(), *sorted({subject for subject, _ in wanted.versions})):
        config = {name: each for name, each in source.config(scope).items() if name not in UNSUPPORTED_CONFIGS}
        if config and (scope in deleting or not config.items() <= target.config(scope).items()):
            configs[scope] = config
    return replace(plan, configs=configs)


def plan_import(versions: list[Version], deleted: Collection[_Key], target: RegistryAdmin, report: Report) -> CopyPlan:
    """Like `plan_copy`, for some versions. Those that the target has, and its configs, stay as they are."""
    held, by_key = _Inventory.read(target), {_key(each): each for each in versions}
    return _plan_versions(_Inventory(by_key, set(deleted) - held.versions.keys()), held, target, report)


def _plan_versions(wanted: _Inventory, held: _Inventory, target: RegistryAdmin, report: Report) -> CopyPlan:
    ordered = _in_order(wanted.versions)
    if conflicts := list(dict.fromkeys(_conflicts(ordered, held, target, report))):
        raise RegistryError(f"in the target, {first_few(conflicts, _SHOWN_CONFLICTS, '; ')}")
    imports = [each for each in ordered if _key(each) not in held.versions]
    subjects = sorted({each.subject for each in ordered})
    importing = {each.subject for each in imports}
    modes = {}
    for subject in subjects:
        own = target.mode(subject)
        if subject in importing and target.mode(subject, inherited=True).startswith("READONLY"):
            raise RegistryError(f"the subject {subject} is read-only in the target")
        if subject in importing or own == _IMPORT:
            modes[subject] = "" if own == _IMPORT else own
    to_delete = wanted.deleted - held.deleted
    deletions = [each for each in reversed(ordered) if _key(each) in to_delete]
    return CopyPlan(imports, modes, deletions, {}, len(ordered) - len(imports))


def carry_out(plan: CopyPlan, target: RegistryAdmin, report: Report, on_import: Callable[[Version], None]) -> CopyPlan:
    """Returns the part that was done. Raises RegistryError if the target stops responding."""
    done = CopyPlan([], {}, [], {}, plan.present)
    try:
        for subject in dict.fromkeys(each.subject for each in plan.imports):
            with report.step(f"put {subject} in IMPORT mode", target):
                target.set_mode(subject, _IMPORT)
                done.modes[subject] = _IMPORT
        for each in (each for each in plan.imports if each.subject in done.modes):
            with report.step(f"import {_named(each)} (id {each.id})", target):
                schema_id = target.register(each.subject, each.content | {"id": each.id, "version": each.version})
                if {schema_id, target.version(each.subject, each.version, deleted=True).id} != {each.id}:
                    raise RegistryError("the target did not keep the id")
                done.imports.append(each)
                on_import(each)
    except RegistryError:
        _restore_modes(plan, target, report)
        raise
    _restore_modes(plan, target, report)
    missing = set(map(_key, plan.imports)) - set(map(_key, done.imports))
    for each in (each for each in plan.deletions if _key(each) not in missing):
        with report.step(f"soft delete {_named(each)}", target):
            target.delete(each.subject, each.version)
            done.deletions.append(each)
    for scope, config in plan.configs.items():
        with report.step(f"set the config of {scope or 'the registry'}", target):
            target.set_config(scope, config)
            done.configs[scope] = config
    return done


def _restore_modes(plan: CopyPlan, target: RegistryAdmin, report: Report) -> None:
    for subject, mode in plan.modes.items():
        with report.step(f"end the IMPORT mode of {subject}", target):
            target.set_mode(subject, mode)


def _named(version: Version) -> str:
    return f"version {version.version} of {version.subject}"


def _key(version: Version) -> _Key:
    return version.subject, version.version


def references_of(version: Version) -> list[_Key]:
    """The subjects and versions that a version refers to directly."""
    # ":.:" names the default context, whose subjects are listed without it.
    return [
        (qualified(each["subject"], version.subject).removeprefix(":.:"), each["version"])
        for each in version.content.get("references", ())
    ]


def _in_order(versions: dict[_Key, Version]) -> list[Version]:
    sorter: graphlib.TopologicalSorter[_Key] = graphlib.TopologicalSorter()
    previous: dict[str, _Key] = {}
    for key in sorted(versions):
        subject = key[0]
        sorter.add(key, *references_of(versions[key]), *filter(None, [previous.get(subject)]))
        previous[subject] = key
    try:
        return [versions[key] for key in sorter.static_order() if key in versions]
    except graphlib.CycleError as error:
        subject, number = error.args[1][0]
        raise RegistryError(f"in the source, version {number} of {subject} is part of a cycle of references") from None


def _conflicts(wanted: list[Version], held: _Inventory, target: RegistryAdmin, report: Report) -> Iterator[str]:
    by_id = {(context_of(each.subject), each.id): each for each in held.versions.values()}
    for each in wanted:
        same_version = held.versions.get(_key(each))
        same_id = by_id.get((context_of(each.subject), each.id))
        if same_version is not None and same_version.id != each.id:
            yield f"version {each.version} of {each.subject} has the id {same_version.id} instead of {each.id}"
        elif same_id is not None:
            try:
                if not _holds(target, same_id, each.content):
                    yield f"the id {each.id} belongs to another schema, {_named(same_id)}"
            except RefusedError as error:
                if error.status != 422:
                    raise
                report.uncompared.append(f"cannot compare {_named(each)} with the target's id {each.id}: {error}")


def _holds(target: RegistryAdmin, version: Version, content: Json) -> bool:
    """Whether a version in the target has this content.

    Registries print a schema differently, so the target decides when the texts differ.
    """
    if version.content == content:
        return True
    if {**version.content, "schema": ""} != {**content, "schema": ""}:
        return False
    found = target.look_up(version.subject, content, deleted=True)
    if found is None:
        return False
    # Several ids may have one schema in different layouts, and a lookup returns only one of them.
    return found.id == version.id or found == target.look_up(version.subject, version.content, deleted=True)
