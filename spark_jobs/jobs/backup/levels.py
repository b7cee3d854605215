"""The compatibility levels of an archive's subjects, as the job last saw them.

Each subject has the level that applies to it. A context's default is under its prefix, which may be empty.

A restore gives new subjects their levels, and an empty registry the default level too.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import RefusedError, RegistryAdmin
from odradek.schemas.registry.subjects import context_of
from odradek.spark_jobs.driver.notes import Notes
from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.jobs.backup.progress import STATE

NOTES = f"{STATE}/levels"
_LEVEL = "compatibility"


def read_levels(files: Files) -> dict[str, str]:
    """Read the archived compatibility levels, which are empty if the archive has none."""
    return Notes(files, NOTES).read()


def update_levels(files: Files, registry: RegistryAdmin, subjects: Iterable[str]) -> list[str]:
    """Bring the levels up to date, and return what they lack."""
    old = read_levels(files)
    try:
        new = old | current_levels(registry, subjects)
    except RegistryError as error:
        return [f"the current compatibility levels: {error}"]
    if new != old:
        Notes(files, NOTES).write(new)
    return []


def current_levels(registry: RegistryAdmin, subjects: Iterable[str]) -> dict[str, str]:
    """Fetch the compatibility levels of these subjects and their contexts. Raises RegistryError.

    Only subjects that exist count, so that an emptied registry replaces no level.
    """
    existing = [each for each in subjects if registry.versions(each)]
    return {scope: level for scope in _contexts(existing) + existing if (level := _level(registry, scope))}


def set_levels(registry: RegistryAdmin, levels: Mapping[str, str], subjects: Iterable[str]) -> list[str]:
    """Give these new subjects their levels, and return the refusals. Raises RegistryError.

    A subject's own level stays, and so does the default of a registry that has subjects.
    """
    scopes = [each for each in sorted(subjects) if each in levels and _LEVEL not in registry.config(each)]
    if scopes and not registry.subjects(deleted=True):
        scopes = [each for each in _contexts(scopes) if each in levels] + scopes
    refusals = []
    for scope in scopes:
        try:
            if _level(registry, scope) != levels[scope]:
                registry.set_config(scope, {_LEVEL: levels[scope]})
        except RefusedError as error:
            refusals.append(f"the compatibility level {levels[scope]} of {scope or 'the registry'}: {error}")
    return refusals


def _contexts(subjects: Iterable[str]) -> list[str]:
    return sorted({context_of(each) for each in subjects})


def _level(registry: RegistryAdmin, scope: str) -> str | None:
    return registry.config(scope, inherited=True).get(_LEVEL)
