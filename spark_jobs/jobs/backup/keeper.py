"""Keeps what an archive has beside its records up to date, and says what it lacks."""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping
from typing import Any

from odradek.copying.groups import FAILURES
from odradek.copying.subjects import Subjects
from odradek.schemas.errors import RegistryError
from odradek.schemas.registry.admin import RegistryAdmin, Version
from odradek.spark_jobs.connector.cluster import SubscriptionError
from odradek.spark_jobs.connector.offsets.position import Position
from odradek.spark_jobs.driver.session import Files, say
from odradek.spark_jobs.jobs.backup.catalog import read_catalog, update_catalog
from odradek.spark_jobs.jobs.backup.levels import update_levels
from odradek.spark_jobs.jobs.backup.progress import noted_position
from odradek.spark_jobs.jobs.backup.schema_ids import named_in
from odradek.spark_jobs.jobs.backup.schemas import Schemas
from odradek.spark_jobs.jobs.backup.subjects import update_subjects
from odradek.spark_jobs.jobs.backup.tombstones import ArchivedRows, TombstoneWatch, missed_tombstones, read_checks
from odradek.spark_jobs.options.read import ReadOptions
from odradek.timer.clock import SystemClock


def keep_schemas(files: Files, records: Any, registry: RegistryAdmin | None) -> None:
    """Archive the schemas of these records. It is done before the records, so that no crash leaves them without."""
    old = Schemas.read(files)
    new = copy.deepcopy(old) or Schemas()
    new.add(named_in(records), registry)
    if new != old:
        new.write(files)


def complete_schemas(files: Files, archived: Any, registry: RegistryAdmin | None) -> None:
    """Archive the schemas that earlier runs could not, or that earlier releases did not."""
    if (old := Schemas.read(files)) is None:
        keep_schemas(files, archived, registry)
    elif registry is not None:
        new = copy.deepcopy(old)
        new.add(old.named, registry)
        if new != old:
            new.write(files)


class Keeper:
    """Updates the settings, positions and subjects in one run. They change without records, so apart from batches."""

    def __init__(
        self, files: Files, source: Mapping[str, str], rows: Callable[[], Any], registry: RegistryAdmin | None
    ) -> None:
        """Prepare for one run. ``source`` has the source's options, and ``rows`` returns the archive's records."""
        self._files, self._registry = files, registry
        self._options = ReadOptions.parse(source, streaming=True)
        self._tombstones = TombstoneWatch(files, source, ArchivedRows(rows), SystemClock())
        self._subjects: Subjects | None = None
        self._seen_topics: set[str] = set()
        self.lacks: list[str] = []

    def __call__(self) -> None:
        position, schemas = noted_position(self._files) or Position({}), Schemas.read(self._files) or Schemas()
        lacks = update_catalog(self._files, self._options, position.whole().topic_ids, SystemClock())
        catalog, topics = read_catalog(self._files), {topic for topic, _ in position.offsets}
        lacks += schemas.lacks(schemas.named)
        if self._registry is not None:
            lacks += self._keep_subjects(self._registry, topics.union(catalog), schemas.of_topics(schemas.versions))
        try:
            settings = {name: each.inherited | (each.settings or {}) for name, each in catalog.items()}
            self._tombstones.check(settings, position.offsets)
        except (*FAILURES, SubscriptionError) as error:
            lacks.append(f"a check for tombstones that were cleaned before they were archived: {error}")
        lacks += self._tombstones.failures("archived").values()
        lacks += missed_tombstones(read_checks(self._files), catalog)
        self._seen_topics |= topics
        for topic in sorted(filter(self._options.subscription.matches, self._seen_topics - topics)):
            lacks.append(f"any records that topic {topic} got between the last batch and its deletion")
        for each in lacks:
            if each not in self.lacks:
                say(f"warning: the archive lacks {each}")
        self.lacks = lacks

    def _keep_subjects(self, registry: RegistryAdmin, topics: set[str], named: list[Version]) -> list[str]:
        """Bring the subjects and their levels up to date, and return what they lack."""
        try:
            self._subjects = update_subjects(self._files, registry, topics, named, self._subjects)
        except RegistryError as error:
            return [f"the current subjects and their compatibility levels: {error}"]
        return update_levels(self._files, registry, sorted({each.subject for each in self._subjects.versions}))
