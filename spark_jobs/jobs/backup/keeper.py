"""Keeps what an archive has beside its records up to date, and says what it lacks."""

from __future__ import annotations

import copy
from typing import Any

from odradek.schemas.registry.admin import RegistryAdmin
from odradek.spark_jobs.driver.session import Files, say
from odradek.spark_jobs.jobs.backup.catalog import update_catalog
from odradek.spark_jobs.jobs.backup.levels import update_levels
from odradek.spark_jobs.jobs.backup.progress import noted_position
from odradek.spark_jobs.jobs.backup.schema_ids import named_in
from odradek.spark_jobs.jobs.backup.schemas import Schemas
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
    """Of one run. Settings, levels and positions change without records, so it is called apart from the batches."""

    def __init__(self, files: Files, options: ReadOptions, registry: RegistryAdmin | None) -> None:
        self._files = files
        self._options = options
        self._registry = registry
        self.lacks: list[str] = []

    def __call__(self) -> None:
        position, schemas = noted_position(self._files), Schemas.read(self._files) or Schemas()
        ids = {} if position is None else position.whole().topic_ids
        lacks = update_catalog(self._files, self._options, ids, SystemClock()) + schemas.lacks(schemas.named)
        if self._registry is not None:
            subjects = {each.subject for each in schemas.of_topics(schemas.versions)}
            lacks += update_levels(self._files, self._registry, sorted(subjects))
        for each in lacks:
            if each not in self.lacks:
                say(f"warning: the archive lacks {each}")
        self.lacks = lacks
