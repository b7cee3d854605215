"""The whole subjects of an archive's topics and the registry's highest id, as the job last saw them.

They include the versions that no record names yet. A subject outlives its deletion, like a topic in the catalog.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from odradek.copying.subjects import Subjects, is_subject_of, read_subjects
from odradek.schemas.registry.admin import RegistryAdmin, Version
from odradek.schemas.registry.subjects import context_of
from odradek.spark_jobs.driver.notes import Notes
from odradek.spark_jobs.driver.session import Files
from odradek.spark_jobs.jobs.backup.progress import STATE

NOTES = f"{STATE}/subjects"


def archived_subjects(files: Files) -> Subjects:
    """Return the archive's subjects. Release 0.12 and earlier kept none."""
    found = Notes(files, NOTES).read()
    return Subjects.from_json(found) if found else Subjects()


def update_subjects(
    files: Files, registry: RegistryAdmin, topics: Collection[str], named: list[Version], known: Subjects | None
) -> Subjects:
    """Archive the subjects of these topics and `named` versions, and return what was read. Raises RegistryError.

    The versions that are `known` from the last call are not read again.
    """
    own, holders = context_of(registry.subject or ""), {each.subject for each in named}
    listed = (each for each in registry.subjects(deleted=True) if context_of(each) == own)
    names = holders.union(each for each in listed if is_subject_of(each, topics))
    old, current = archived_subjects(files), read_subjects(registry, names, known)
    if (new := _updated(old, current)) != old:
        Notes(files, NOTES).write(new.to_json())
    return current


def _updated(old: Subjects, current: Subjects) -> Subjects:
    present = {each.subject for each in current.versions}
    return Subjects(
        sorted(current.versions + [it for it in old.versions if it.subject not in present], key=lambda it: it[:2]),
        sorted(current.deleted + [each for each in old.deleted if each[0] not in present]),
        {name: each for name, each in old.configs.items() if name not in present} | current.configs,
        old.highest_ids | {name: max(at, old.highest_ids.get(name, 0)) for name, at in current.highest_ids.items()},
    )


def around(named: Subjects, archived: Subjects, topics: Collection[str]) -> Subjects:
    """Return the versions that the topics' records name, with the rest of their subjects and those of the topics.

    The `named` versions prevail, because a registry that was rebuilt may have given their ids or numbers to others.
    """
    keys, by_id = {each[:2] for each in named.versions}, {each.id: each.content for each in named.versions}
    others = [it for it in archived.versions if it[:2] not in keys and by_id.get(it.id, it.content) == it.content]
    deleted = sorted({*named.deleted, *archived.deleted})
    merged = replace(archived, versions=named.versions + others, deleted=deleted)
    return merged.with_subjects(
        {name for name, _ in keys} | {it.subject for it in others if is_subject_of(it.subject, topics)}
    )
