"""What the parts of a comparison share: the request, the earlier findings, and the plan to which each adds."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

from odradek.cluster_file.edits import Drift, Edit
from odradek.cluster_file.model import Declaration, TopicSpec
from odradek.copying.groups import Group, Positions
from odradek.copying.inventory.model import Inventory
from odradek.copying.subjects import Subjects
from odradek.network.protocol.origin_tags import Fate


class Standing(Enum):
    """What the target has under a topic's name, unless that is in the way."""

    MISSING = auto()
    EMPTY = auto()
    """A topic that has never had a record."""
    FILLING = auto()
    GAPPED = auto()
    """A complete copy whose opening was interrupted after its gap had been decided."""
    CLOSED = auto()
    """A closed topic that the source continues."""
    OPEN = auto()
    """An open topic that the source continues. It has to be closed first."""
    DIVERGED = auto()
    """A topic that has offsets beyond those that it has in common with the source, or a copy to be replaced."""
    DONE = auto()
    """An opened copy that lacks nothing."""


@dataclass(frozen=True)
class Request:
    """What the user has asked for. It stays the same throughout a command."""

    is_move: bool = False
    """Whether the source is a cluster. Its settings then replace the target's, and positions only follow it."""
    is_partial: bool = False
    """Whether only what belongs to the topics is wanted."""
    opens: bool = True
    """Whether the topics are about to be opened."""
    follows: bool = False
    """Whether the command runs unattended. It then marks a copy that may lack tombstones, and does not delete it."""
    names: Mapping[str, str] = field(default_factory=dict)
    """The topics that get other names, and with those neither grants nor positions."""
    replication_factor: int | None = None
    without_grants: bool = False
    allow_risky: bool = False
    """Whether a topic may open without positions that cannot be set."""
    reclaims: bool = False
    """Whether an open or diverged topic of the target may become a copy again."""

    def name_of(self, topic: str) -> str:
        """Return a topic's name on the target."""
        return self.names.get(topic, topic)


@dataclass
class Findings:
    """What the earlier steps of a command have found and done."""

    failed: dict[str, str] = field(default_factory=dict)
    """The topics that have failed a check or the copy, with the reasons."""
    left_out: dict[tuple[str, str, str], str] = field(default_factory=dict)
    """The configs and quotas that the target refuses, by kind, name and key, with the reasons."""
    committed: dict[Group, Positions] = field(default_factory=dict)
    """The offsets that this command has committed."""
    seen: Declaration | None = None
    """What a follower has read at the source the last time."""
    fates: dict[str, Fate] = field(default_factory=dict)
    """What the last survey of a move has found of the origins of this source's unopened copies."""
    is_target_in_use: bool = False
    """Whether a follower has found an opened copy. The target's other ACLs and its quotas are then its own."""


@dataclass
class Plan:
    """How a target differs from a wanted inventory. Topics have their names at the source, except in the edits."""

    wanted: Inventory
    present: Inventory
    request: Request
    findings: Findings
    standings: dict[str, Standing] = field(default_factory=dict)
    refused: dict[str, str] = field(default_factory=dict)
    """The topics that get nothing, with the reasons."""
    specs: dict[str, TopicSpec] = field(default_factory=dict)
    """How each admitted topic is created, now or when it is copied afresh."""
    edits: list[Edit] = field(default_factory=list)
    positions: dict[Group, Positions] = field(default_factory=dict)
    """Those that are to be set."""
    subjects: Subjects | None = None
    """All that the target's registry must have."""
    drifts: list[Drift] = field(default_factory=list)
    """All changes for people, and the risks of going on."""
    differences: dict[str, str] = field(default_factory=dict)
    """For each admitted topic that cannot be opened as it is, the first reason."""
    lacks: dict[str, str] = field(default_factory=dict)
    """What the target lacks and this command cannot bring, under a word for its kind."""
    notes: list[str] = field(default_factory=list)
    """The other differences that stay."""
    is_after_cutover: bool = False
    """Whether the whole cluster has moved before. What the target lacks may then have been removed."""
    _holds_all: bool = False

    @property
    def is_partial(self) -> bool:
        """Whether the target gets only what belongs to the topics."""
        return self.request.is_partial or self.findings.is_target_in_use

    @property
    def admitted(self) -> set[str]:
        """The topics that are to be filled."""
        return {name for name, standing in self.standings.items() if standing is not Standing.DONE}

    def topics_that_are(self, *standings: Standing) -> list[str]:
        """Return the topics that have one of these standings, in order."""
        return sorted(name for name, standing in self.standings.items() if standing in standings)

    def add(self, edit: Edit, topics: Collection[str] | None = None) -> None:
        """Add an edit that these topics need before they open; by default, all."""
        self.edits.append(edit)
        self.show(edit.drifts, topics)

    def show(self, drifts: Iterable[Drift], topics: Collection[str] | None = None) -> None:
        """Add changes that these topics need before they open; by default, all."""
        self.drifts += (drifts := list(drifts))
        if drifts and not self._holds_all:
            self._holds_all = topics is None
            self.hold(self.standings if topics is None else topics, f"the target still lacks this: {drifts[0]}")

    def hold(self, topics: Iterable[str], reason: str) -> None:
        """Keep these topics from opening, unless another reason already does."""
        for name in topics:
            if self.standings[name] is not Standing.DONE:
                self.differences.setdefault(name, reason)

    def accept(self, kind: str, name: str, what: str, risk: str) -> None:
        """Add a difference that stays, and that needs a confirmation before the topics open."""
        if self.request.opens and any(each is not Standing.DONE for each in self.standings.values()):
            self.drifts.append(Drift(kind, name, what, "", "", risk))
