"""What a table knows about the keys of each topic, and the records that contradict it. Spark is not involved.

A row is found by its key's fields. If those change, later records would miss their rows and add others.

Once a topic has had keys of 100 forms, it is no longer checked.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

import click

KEYS_PROPERTY = "odradek.contract.keys"
SURE, DOUBTFUL = "sure", "doubtful"
"""Of a key that the registry decodes: whether it could also be a 64-bit number."""
OPTIONAL = "?"
MAX_SHAPES = 100
"""A topic with that many has keys without fixed fields, which are not checked."""
_IF_RENAMED = "If a field was renamed, add --rename-key OLD=NEW"
_IF_UNKNOWN = (
    "The registry needs the schemas of all keys. If rows were written without theirs, add --key-format registry "
    "--migrate to identify them again"
)


class KeyShape(NamedTuple):
    """The name of a key's record, and the name and kind of each field. A key that is no record has the field ""."""

    name: str
    fields: tuple[tuple[str, str | None], ...]
    """The kind is None for a field that is not part of this identity, and ends in `OPTIONAL` if it has a default."""

    @classmethod
    def parse(cls, stored: Sequence[Any]) -> KeyShape:
        return cls(stored[0], tuple(map(tuple, stored[1])))

    def __str__(self) -> str:
        used = (f"{name} {kind.rstrip(OPTIONAL)}".strip() for name, kind in self.fields if kind is not None)
        return f"{self.name}({', '.join(used)})"

    def continues(self, other: KeyShape) -> bool:
        """Whether a row keeps its identity when its key changes from one shape to the other."""
        own, others = dict(self.fields), dict(other.fields)
        lacking = [
            [kind for name, kind in one.items() if kind is not None and name not in two]
            for one, two in ((own, others), (others, own))
        ]
        kinds = ({kind.rstrip(OPTIONAL) for kind in (own[name], others.get(name)) if kind} for name in own)
        has_defaults = all(kind.endswith(OPTIONAL) for each in lacking for kind in each)
        return has_defaults and not all(lacking) and all(len(each) < 2 for each in kinds)


UNKNOWN = KeyShape("", (("", "unknown schema"),))
"""Of a key that ``auto`` compares as bytes because the registry lacks the schema that it names."""


class Seen(NamedTuple):
    """The first record of a task that has this shape and certainty."""

    topic: str
    partition: int
    offset: int
    shape: KeyShape | None
    certainty: str | None

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition} offset {self.offset}"


@dataclass(frozen=True)
class KeyContract:
    """The value of `KEYS_PROPERTY`."""

    shapes: Mapping[str, tuple[KeyShape, ...]] = field(default_factory=dict)
    are_numbers: Mapping[str, bool] = field(default_factory=dict)
    """For each topic that has had a decodable key, whether its 8-byte keys remain bytes."""
    renames: Mapping[str, str] = field(default_factory=dict)
    """For the later names of a field, the name that it has in identities."""

    @classmethod
    def parse(cls, text: str | None) -> KeyContract:
        found = json.loads(text or "{}")
        shapes = {topic: tuple(map(KeyShape.parse, each)) for topic, each in found.get("shapes", {}).items()}
        return cls(shapes, found.get("numbers", {}), found.get("renames", {}))

    def text(self) -> str:
        return json.dumps({"shapes": self.shapes, "numbers": self.are_numbers, "renames": self.renames})

    def renamed(self, pairs: Mapping[str, str]) -> KeyContract:
        """Return the contract with fields renamed, given from the old name to the new. Raises click.ClickException."""
        renames = dict(self.renames)
        known = [{name for name, _ in each.fields} for shapes in self.shapes.values() for each in shapes]
        for old, new in pairs.items():
            first = renames.get(old, old)
            if renames.get(new, first) != first or any({first, new} <= each and first != new for each in known):
                raise click.ClickException(f"--rename-key {old}={new}: the keys already have a field {new}")
            if known and not any(first in each for each in known):
                raise click.ClickException(f"--rename-key {old}={new}: the keys have no field {old}")
            renames[new] = first
        return replace(self, renames=renames)

    def with_formats(self, seen: Sequence[Seen], is_registered: Callable[[str], bool]) -> KeyContract:
        """Return the contract with the decision on each topic's 8-byte keys. Raises click.ClickException.

        They are decoded if the topic has a longer or shorter key that decodes, or a schema registered for its keys.
        """
        decided = dict(self.are_numbers)
        for each in seen:
            if each.certainty == SURE and decided.setdefault(each.topic, False):
                raise click.ClickException(
                    f"{each}: the key has a schema, but the topic's 8-byte keys were taken for numbers. To identify "
                    "all rows again, add --migrate with --key-format registry or --key-format bytes"
                )
        for each in seen:
            if each.certainty == DOUBTFUL and each.topic not in decided:
                decided[each.topic] = not is_registered(each.topic)
        return replace(self, are_numbers=decided)

    def with_shapes(self, seen: Sequence[Seen], *, accepts_any: bool) -> KeyContract:
        """Return the contract with the key shapes of these records.

        Raises click.ClickException for a shape that would change identities, unless it `accepts_any`.
        """
        shapes = dict(self.shapes)
        for each in seen:
            known = shapes.get(each.topic, ())
            if each.shape is None or each.shape in known or len(known) >= MAX_SHAPES:
                continue
            # Records of different names are different keys.
            peers = [other for other in known if other.name == each.shape.name or not other.name or not each.shape.name]
            is_kept = any(other.name == each.shape.name and each.shape.continues(other) for other in peers)
            if peers and not is_kept and not accepts_any:
                raise click.ClickException(
                    f"{each}: the key is {each.shape}, but the table's rows are identified by {peers[0]}; the batch "
                    f"was not written. {_IF_UNKNOWN if UNKNOWN in (each.shape, peers[0]) else _IF_RENAMED}. If these "
                    "are the keys of other rows, run once with --migrate. Otherwise build a new table from a topic "
                    "with only the new keys"
                )
            shapes[each.topic] = (*known, each.shape)
        return replace(self, shapes=shapes)
