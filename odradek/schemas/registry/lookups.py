"""Looks up the schemas of a topic, and the ids of a batch of records, in which each damaged one may name another."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import urlencode

from odradek.schemas.errors import RegistryError, UnknownSchemaError
from odradek.schemas.identity import Guid
from odradek.schemas.registry.client import HttpRegistry, Registry, Schema, known_schemas
from odradek.schemas.registry.patience import Patience

_MISSES = 8


def subject_schema(registry: Registry, topic: str, part: str = "value") -> Schema | None:
    """Return the latest schema of a topic's values or keys, or None without that subject. Raises RegistryError."""
    try:
        return registry.by_subject(f"{topic}-{part}", "latest")
    except UnknownSchemaError:
        return None


def for_one_batch(registry: Registry, *known_ids: int) -> Registry:
    """Return a view of the registry that saves requests for the unknown ids of one batch.

    The records must have been fetched already, so that the registry has had their schemas before this call. `known_ids`
    exist in the registry, although this process may not have fetched them.
    """
    return _BatchRegistry(**vars(registry), known_ids=known_ids) if type(registry) is HttpRegistry else registry


@dataclass
class _BatchRegistry(HttpRegistry):
    """Looks up the ids of one batch. After a few unknown ones it asks for the highest id, and skips those above."""

    known_ids: tuple[int, ...] = ()
    _misses = 0
    _highest: int | None = None

    def _id(self, number: int) -> dict[str, Any]:
        if self._highest is not None and number > self._highest and not isinstance(number, Guid):
            raise UnknownSchemaError(f"the registry has no schema {number}: its highest id is {self._highest}")
        try:
            return super()._id(number)
        except UnknownSchemaError:
            self._misses += 1
            if self._misses == _MISSES:
                self._highest = self._highest_id()
            raise

    def _highest_id(self) -> int | None:
        """A registry tells it only together with a schema, which this user may be denied, and some never do."""
        known = [each for each in (*self.known_ids, *known_schemas(self.place)) if not isinstance(each, Guid)]
        query = urlencode({"fetchMaxId": "true", **({"subject": self.subject} if self.subject else {})})
        with contextlib.suppress(RegistryError):
            impatient = replace(self, patience=Patience())  # the answer only saves requests
            found = impatient.get(f"schemas/ids/{max(known, default=1)}?{query}").get("maxId")
            if type(found) is int and found >= max(known, default=1):
                return found
        return None
