"""Reads the settings of PySpark's readers and writers, which only their objects in the JVM have."""

from __future__ import annotations

from typing import Any

from pyspark.sql.utils import to_str

from odradek.spark_jobs.connector.patches.patching import Call

FORMAT = "odradek"


class Builder:
    """A reader or writer in a call of `load`, `save`, `start` or `toTable`. The call's arguments take precedence."""

    def __init__(self, call: Call) -> None:
        self._call = call
        self.python = python = call.arguments[0]
        self.java = python._jreader if hasattr(python, "load") else python._jwrite

    def field(self, name: str) -> Any:
        """Return a private field of the JVM object by reflection, since the builders of streams have no getters."""
        field = self.java.getClass().getDeclaredField(name)
        field.setAccessible(True)
        return field

    def setting(self, name: str) -> Any:
        is_stream = type(self.python).__name__.startswith("DataStream")
        return self.field(name).get(self.java) if is_stream else getattr(self.java, name)()

    def format(self) -> str:
        return str(self._call.argument("format") or self.setting("source")).lower()

    def options(self, *names: str) -> dict[str, str]:
        """Return those of these options that are set, by their lower-cased names."""
        stored, found = self.setting("extraOptions"), {}
        for name in names:
            if (given := self._call.argument(name)) is not None:
                found[name.lower()] = str(given)
            elif stored.contains(name) and (value := stored.apply(name)) is not None:
                found[name.lower()] = value
        return found

    def all_options(self) -> dict[str, str]:
        """Return all options that are set, by their lower-cased names."""
        pairs = [
            (pair.productElement(0), pair.productElement(1)) for pair in items(self.setting("extraOptions").toList())
        ]
        found = {name.lower(): value for name, value in [*pairs, *self._call.extra_keywords().items()]}
        return {name: str(to_str(value)) for name, value in found.items() if value is not None}


def items(sequence: Any) -> list[Any]:
    """The elements of a Scala sequence."""
    return [sequence.apply(index) for index in range(sequence.size())]
