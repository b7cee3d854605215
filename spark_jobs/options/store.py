"""The options `odradek.remote.*`."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial

from odradek.log.files.properties_text import parse_properties
from odradek.log.remote.store.interface import Store
from odradek.log.remote.store.opening import PATIENCE_MS, SETTING, open_store, options_in
from odradek.network.config_providers import PROVIDERS, resolve
from odradek.spark_jobs.options.checks import OptionError, count
from odradek.spark_jobs.options.connection import BOOTSTRAP

CLUSTER_ID = "odradek.remote.cluster.id"
TOPIC_IDS = "odradek.remote.topic.ids"
SPLIT_BYTES = "odradek.remote.split.bytes"
DEFAULT_SPLIT_BYTES = 64 << 20


@dataclass(frozen=True, slots=True)
class StoreOptions:
    """The validated options of a tiered store.

    Placeholders stay in `properties`: each executor resolves them, so no resolved secret travels.
    """

    properties: Mapping[str, str] = field(repr=False)
    split_bytes: int
    cluster_id: str | None
    topic_ids: frozenset[str]

    @classmethod
    def parse(cls, given: Mapping[str, str]) -> StoreOptions:
        """Parse lower-cased options, of which at least one is of this module. Raises OptionError, without secrets."""
        if SETTING not in given:
            stray = min(name for name in given if name.startswith("odradek.remote."))
            raise OptionError(f"option {stray} needs {SETTING}")
        for name in (CLUSTER_ID, TOPIC_IDS):
            if name in given and BOOTSTRAP in given:
                raise OptionError(f"option {name} is valid only without {BOOTSTRAP}: the brokers supply the ids")
        properties = {
            name.removeprefix("kafka."): value
            for name, value in given.items()
            if name.startswith((SETTING, f"kafka.{PROVIDERS}"))
        }
        options = cls(
            properties,
            split_bytes=count(given, SPLIT_BYTES, DEFAULT_SPLIT_BYTES),
            cluster_id=given.get(CLUSTER_ID, "").strip() or None,
            topic_ids=frozenset(filter(None, map(str.strip, given.get(TOPIC_IDS, "").split(",")))),
        )
        with contextlib.closing(options.open()):
            return options

    def open(self) -> Store:
        """The store, without any request. Raises OptionError."""
        read = partial(resolve, self.properties, parse_properties)
        try:
            resolved = read()
            return open_store(resolved[SETTING], options_in(resolved), reread=read, patience_ms=PATIENCE_MS)
        except ValueError as error:
            raise OptionError(str(error)) from None
