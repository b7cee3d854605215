"""The schemas that an archive's records name: copied from the source's registry, and imported into the target's."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, field

from odradek.copying.subjects import Subjects, import_subjects
from odradek.reporting.plurals import first_few
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import NO_SCHEMA, RefusedError, RegistryAdmin, Version
from odradek.schemas.registry.copying import references_of
from odradek.schemas.registry.subjects import context_of
from odradek.spark_jobs.driver.notes import Notes
from odradek.spark_jobs.driver.session import Files, say
from odradek.spark_jobs.jobs.backup.levels import set_levels
from odradek.spark_jobs.jobs.backup.progress import STATE
from odradek.spark_jobs.jobs.backup.schema_ids import MAX_SURE, Named, merged, number_of

NOTES = f"{STATE}/schemas"
_NO_REGISTRY = "no registry is known; add --schema-registry"
_UNKNOWN = "the registry has no such schema"
_SHOWN_IDS = 10


@dataclass
class Schemas:
    """The schemas in an archive.

    `named` and `versions` are by topic and prefix, because topics that share an id have their own subjects.
    """

    named: Named = field(default_factory=dict)
    versions: dict[str, dict[str, list[Version]]] = field(default_factory=dict)
    """The versions that have the id, and all that they refer to."""
    deleted: list[tuple[str, int]] = field(default_factory=list)
    """The versions that were soft-deleted when they were archived."""
    failures: dict[str, str] = field(default_factory=dict)
    """Why an id's schema could not be copied, by prefix."""

    @classmethod
    def read(cls, files: Files) -> Schemas | None:
        """Read an archive's schemas, or return None for an archive of release 0.11 or earlier."""
        if not (found := Notes(files, NOTES).read()):
            return None
        versions = {
            topic: {prefix: [Version(*row) for row in rows] for prefix, rows in copied.items()}
            for topic, copied in found["versions"].items()
        }
        return cls(found["named"], versions, [(name, number) for name, number in found["deleted"]], found["failures"])

    def write(self, files: Files) -> None:
        Notes(files, NOTES).write(asdict(self))

    def add(self, named: Named, registry: RegistryAdmin | None) -> None:
        """Enter these ids, and copy the schemas that are not here yet."""
        outage = None
        for topic, found in named.items():
            ids, copied = merged(self.named.get(topic, {}), found), self.versions.setdefault(topic, {})
            for prefix in [each for each in found if each not in copied]:
                try:
                    failure = _NO_REGISTRY if registry is None else outage or self._copy(registry, topic, prefix)
                except RegistryError as error:
                    failure = outage = str(error)
                if failure == _UNKNOWN and not ids[prefix]:
                    del ids[prefix]
                elif failure is not None:
                    self.failures[prefix] = failure
            unconfirmed = sorted((each for each in ids if each not in copied), key=lambda each: not ids[each])
            dropped = set(unconfirmed[MAX_SURE:])
            self.named[topic] = {prefix: is_sure for prefix, is_sure in ids.items() if prefix not in dropped}
        kept = {prefix for topic, ids in self.named.items() for prefix in ids if prefix not in self.versions[topic]}
        self.failures = {prefix: reason for prefix, reason in self.failures.items() if prefix in kept}

    def lacks(self, topics: Iterable[str]) -> list[str]:
        """The schemas that these topics surely need and the archive does not have."""
        found: dict[tuple[str, str], list[int]] = {}
        for topic in sorted(topics):
            for prefix, is_sure in sorted(self.named.get(topic, {}).items()):
                if is_sure and prefix not in self.versions[topic]:
                    found.setdefault((topic, self.failures[prefix]), []).append(number_of(prefix))
        return [f"the schemas of topic {topic} ({_listed(ids)}): {reason}" for (topic, reason), ids in found.items()]

    def of_topics(self, topics: Iterable[str]) -> list[Version]:
        """The archived versions that the records of these topics need."""
        copied = (versions for topic in sorted(topics) for versions in self.versions.get(topic, {}).values())
        return list({each[:2]: each for versions in copied for each in versions}.values())

    def _copy(self, registry: RegistryAdmin, topic: str, prefix: str) -> str | None:
        """Copy the versions that have an id, with all that they refer to. Returns why that fails, or None.

        Raises RegistryError if the registry does not respond.
        """
        versions: dict[tuple[str, int], Version] = {}
        try:
            holders = registry.holders(number_of(prefix))
            pending = [each for each in holders if _is_subject_of(each[0], topic)] or holders[:1]
            while pending:
                if (key := pending.pop()) not in versions:
                    versions[key] = registry.version(*key, deleted=True)
                    pending += references_of(versions[key])
            deleted = [key for key in versions if key[1] not in registry.versions(key[0])]
        except RefusedError as error:
            return _UNKNOWN if error.code == NO_SCHEMA else str(error)
        if not versions:
            return _UNKNOWN
        self.versions[topic][prefix], self.deleted = list(versions.values()), sorted({*self.deleted, *deleted})
        return None


def import_schemas(registry: RegistryAdmin, subjects: Subjects, levels: Mapping[str, str]) -> int:
    """Run `import_subjects`, and give the new subjects the levels that applied to them. Raises RegistryError."""

    def restore_levels(new: list[str]) -> None:
        for each in set_levels(registry, levels, new):
            say(f"warning: cannot restore {each}")

    return import_subjects(registry, subjects, restore_levels)


def _is_subject_of(subject: str, topic: str) -> bool:
    """Whether a subject belongs to a topic, by the strategies that name subjects after topics."""
    return subject.removeprefix(context_of(subject)).startswith(f"{topic}-")


def _listed(ids: list[int]) -> str:
    return f"{'id' if len(ids) == 1 else 'ids'} {first_few(map(repr, ids), _SHOWN_IDS)}"
