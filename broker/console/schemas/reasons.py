"""What decides whether data is decoded with the schema that it names."""

from __future__ import annotations

from typing import NamedTuple

from odradek.schemas.registry.subjects import context_of


class UnknownSchema(str):
    """The registry has answered that it has no schema with the data's id."""

    __slots__ = ()


class Owners(NamedTuple):
    """The subjects that have a schema, and why the user may not decode with it, if there is a reason."""

    subjects: list[str] | None = None
    """None if the registry has named none."""
    refusal: str | None = None

    def is_foreign(self, topic: str, part: str) -> bool:
        """Whether the schema is known not to describe the topic's keys or values, as `part` says."""
        return self.subjects is not None and not any(_describes(each, topic, part) for each in self.subjects)


def _describes(subject: str, topic: str, part: str) -> bool:
    """Whether the subject is `TOPIC-key` or `TOPIC-value`. That of values may also be `TOPIC-RECORD_NAME`."""
    start, _, end = subject.removeprefix(context_of(subject)).rpartition("-")
    return start == topic and (end == "key") == (part == "key")
