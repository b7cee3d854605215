"""An inventory: what a cluster or a run of a backup has, and what could not be read of it."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import zip_longest
from typing import Final

from odradek.cluster_file.model import AclRule, Declaration
from odradek.copying.groups import Group, Positions
from odradek.copying.markers import WriteMarker
from odradek.copying.settings import Defaults, TopicSettings
from odradek.copying.subjects import Subjects
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.origin_tags import ORIGINAL, Closed, Filling, Origin

KAFKA4: Final = "kafka4"
STREAMS_GROUPS: Final = "streams-groups"
"""A feature of Kafka 4 that Odradek lacks."""


@dataclass(frozen=True)
class TopicState:
    """A topic at one moment. The tuples are indexed by partition."""

    topic_id: bytes
    starts: tuple[int, ...]
    ends: tuple[int, ...]
    """The last stable offsets."""
    written: tuple[int, ...]
    """The high watermarks."""
    replicas: int = 1
    origin: Origin = ORIGINAL
    settings: TopicSettings = field(default_factory=lambda: TopicSettings({}, {}))
    sizes: Mapping[int, int] = field(default_factory=dict)
    """The bytes of each partition, where they are known."""
    timestamps: range = range(0)
    """Only in a run: from the oldest to the newest timestamp that is known."""
    new_starts: tuple[int, ...] = ()
    """Only in a run: where the new records of a copy are to begin, if that is not at `ends`."""
    is_discontinued: bool = False
    """Only on a target: whether the origin is known to have lost or replaced records of this unopened copy."""

    @property
    def reached(self) -> tuple[int, ...]:
        """The offsets below which a copy has all records of its origin. Markers take none at the end of its logs."""
        checked = self.origin.checked_ends if isinstance(self.origin, Filling) else ()
        return tuple(map(max, zip_longest(self.written, checked, fillvalue=0)))

    @property
    def may_lack(self) -> bool:
        """Whether it is an unopened copy that may have missed tombstones."""
        return isinstance(self.origin, Filling) and self.origin.may_lack

    def is_closed_for(self, other: TopicState) -> bool:
        """Return whether it is closed, and the other topic takes the records of its producers."""
        return isinstance(self.origin, Closed) and self.origin.successor == other.topic_id


@dataclass(frozen=True)
class Capacity:
    """What a target gives a new topic."""

    machines: int = 1
    down: Collection[int] = ()
    """The brokers that have replicas, and do not run."""
    defaults: Defaults = field(default_factory=lambda: Defaults({}))


@dataclass(frozen=True)
class Inventory:
    """The selected topics of a cluster or a run, and all that belongs to them or to the whole cluster."""

    cluster_id: str
    taken_ms: int
    topics: dict[str, TopicState] = field(default_factory=dict)
    names: Collection[str] = ()
    """Those of all topics, also of the ones that are not selected."""
    groups: dict[Group, Positions] = field(default_factory=dict)
    """The positions in all topics. They were read before the topics' offsets."""
    active_groups: Collection[str] = ()
    """Those that have members."""
    used_groups: Collection[str] = ()
    """Those that have ever had members."""
    markers: list[WriteMarker] = field(default_factory=list)
    declared: Declaration = field(default_factory=Declaration)
    """The users' names, the ACLs, the quotas and the configs of groups."""
    has_authorizer: bool = True
    subjects: Subjects | None = None
    """None if no registry was read."""
    features: Collection[str] = ()
    """Those that the groups use; for a target, those that are enabled."""
    capacity: Capacity = Capacity()
    unread_topics: dict[str, str] = field(default_factory=dict)
    """The selected topics that are not in `topics`, with the reasons."""
    unread_sections: dict[str, str] = field(default_factory=dict)
    """`ACLS` and `QUOTAS` of `export.py`, with the reasons."""
    unread_groups: list[str] = field(default_factory=list)
    """What may be missing of the positions and the markers."""

    @property
    def acls(self) -> set[AclRule]:
        return {rule for rules in self.declared.acls.values() for rule in rules}

    def partitions(self, names: Collection[str] | None = None) -> Iterator[tuple[TopicPartition, TopicState]]:
        """Yield each partition of these topics, or of all, with its topic."""
        for name, topic in self.topics.items():
            if names is None or name in names:
                yield from ((TopicPartition(name, number), topic) for number in range(len(topic.ends)))
