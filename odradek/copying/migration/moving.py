"""A migration: it copies in rounds while the applications run, and opens the copies once they have left the source.

All its state is in the target, so the same command goes on after any interruption, and one that follows the source
leaves the topics that another has opened.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from odradek.client.admin.origins import Origin, require_filling, write_origins
from odradek.client.admin.topics import described_topics
from odradek.client.cures import describe
from odradek.client.errors import CommandError
from odradek.client.groups.offsets import end_offsets
from odradek.copying.copier.cluster_source import ClusterSource, tails
from odradek.copying.copier.rounds import Copier, CopyProgress
from odradek.copying.copier.sides import TopicFailure
from odradek.copying.groups import Group, read_groups
from odradek.copying.markers import commit_write_markers, read_write_markers
from odradek.copying.migration.definitions import Definitions
from odradek.copying.migration.positions import PositionFollower, spanning_groups, within
from odradek.copying.migration.quiet import SourceState, signs_of_use
from odradek.copying.migration.topics import MigrationTarget, TopicChoice, copies_on
from odradek.copying.topics import internal_topics
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.timer.clock import pause

_NAMED_REASONS = 10


class Migration:
    """The move of some topics. Its methods raise CommandError, ApiError, OSError and RegistryError.

    Each chosen topic is in one of `moving`, `opened` and `failures`.
    """

    def __init__(
        self,
        definitions: Definitions,
        choice: TopicChoice,
        on_change: Callable[[str], None],
        replication_factor: int | None = None,
        bytes_per_second: int = 0,
    ) -> None:
        """Change nothing yet. `on_change` is told of each new ACL, quota or schema.

        Raises CommandError if the target cannot take a copy.
        """
        self._source, self._target = source, target = definitions.source, definitions.target
        self._definitions = definitions
        self._choice = choice
        self._on_change = on_change
        self.on_progress: Callable[[CopyProgress], None] = lambda progress: None
        self._records = ClusterSource(source)
        self._copies = MigrationTarget(source, target, replication_factor, definitions.warn)
        self._copier = Copier(
            self._records,
            self._copies,
            target.clock,
            (),
            bytes_per_second=bytes_per_second,
            on_progress=lambda progress: self.on_progress(progress),
            warn=definitions.warn,
        )
        self._positions = PositionFollower(target, definitions.warn)
        self._groups: set[Group] = set()
        self._listed: dict[str, TopicMetadata] = {}
        self._chosen: set[str] = set()
        self._progress: dict[str, Origin] = {}
        """As of the last round that has ended."""
        self.opened: set[str] = set()

    @property
    def failures(self) -> dict[str, str]:
        """The topics that cannot be moved, with the reasons."""
        return {name: reason for name, reason in self._copier.failures.items() if name not in self.opened}

    @property
    def moving(self) -> set[str]:
        return self._chosen - self.opened - self._copier.failures.keys()

    def choose(self) -> None:
        """Take up the source's new topics, and leave those whose copies have been opened."""
        source = self._source
        self._listed = described_topics(source, source.clock, None, source.failover_timeout_ms)
        self._chosen |= self._choice.among(self._listed)
        for name, origin in copies_on(self._target, self._chosen - self.opened).items():
            # The copy of an earlier topic of this name is a failure, which the copier reports.
            if not origin.is_filling and (name not in self._listed or self._listed[name].topic_id == origin.topic_id):
                self.opened.add(name)
        self._copier.select(self._chosen - self.opened)

    def spanning_groups(self) -> list[str]:
        """Return a sentence for each group that reads both chosen topics and others that are still at the source."""
        others = self._listed.keys() - self._chosen - internal_topics(self._listed)
        staying = others - {name for name, origin in copies_on(self._target, others).items() if not origin.is_filling}
        return spanning_groups(read_groups(self._source)[0], self.moving, staying) if staying else []

    def begin(self) -> None:
        """Copy all that the source has now. ACLs and schemas come first, so that no record is read without them."""
        self.bring_definitions()
        self.copy_records()

    def bring_definitions(self) -> None:
        """Bring the ACLs, quotas and schemas, and the settings of the topics that have a copy."""
        for line in self._definitions.bring(self.moving):
            self._on_change(line)
        self._copier.fail(self._copies.follow_settings(self._copier.topics))

    def copy_records(self) -> None:
        """Copy the committed records that the source has now."""
        began_ms = self._target.clock.wall_ms()
        self._copier.catch_up()
        self._progress = {
            name: Origin(topic.topic_id, None, began_ms, checked_ends)
            for name, topic in self._copier.topics.items()
            if (checked_ends := self._copier.checked_ends(name)) or topic.is_compacted
        }

    def note_progress(self) -> None:
        """Store what a later run cannot see in the copies.

        It then neither takes a compacted topic afresh without need, nor takes a deleted marker for a lost record.
        """
        topics = self._copier.topics
        stored = copies_on(self._target, self._progress.keys() & topics.keys())
        self._copies.note_progress(
            {
                name: self._progress[name]
                for name, origin in stored.items()
                if topics[name].is_compacted or origin.checked_ends != self._progress[name].checked_ends
            }
        )

    def bring_positions(self) -> list[str]:
        """Bring the positions of the groups, as far as the records are copied. Returns what the target refuses."""
        groups, lacks = read_groups(self._source, self._groups)
        for each in lacks:
            self._definitions.warn(f"cannot read {each}")
        self.choose()  # afterwards, so that no position is committed in a topic that has long been open
        wanted = within(groups, self._copier.topics)
        self._groups = set(wanted)
        return self._positions.follow(wanted, self._copier.ends)

    def lags(self) -> dict[str, int]:
        """Return by topic how many offsets the source has gained since the last round began, or holds back."""
        topics = self._copier.topics
        lags = dict.fromkeys(topics, 0)
        for (name, number), end in end_offsets(self._source, self._copier.ends).items():
            lags[name] += max(0, end - topics[name].ends[number])
        return lags

    def open_transactions(self) -> list[str]:
        """Return a sentence for each transaction that has held a copy back since the last round began."""
        return self._records.open_transactions()

    def finish(self, quiet_ms: int) -> None:
        """After `begin`: copy the rest and open the topics, if the source stays unused for so long. Else none is."""
        self.note_progress()
        if not self.moving:
            return
        before = SourceState.read(self._source, self.moving, ())
        pause(self._target.clock, quiet_ms)
        state = self._require_quiet(before)
        source_ids = {name: each.topic_id for name, each in self._copier.topics.items()}
        markers, unread = read_write_markers(self._source, source_ids)
        self._copier.catch_up(closing=True)
        self._compare_ends()
        self.bring_definitions()
        problems = self._positions.follow(within(state.groups, self.moving), self._copier.ends)
        copy_ids = {name: each.topic_id for name, each in self._target.metadata(self.moving).topics.items()}
        problems += commit_write_markers(self._target, markers, copy_ids)
        if problems := problems + [f"cannot read {each}" for each in unread if each.startswith("the markers")]:
            raise CommandError(f"no topic was opened: {_listing(problems)}")
        self._require_quiet(state)
        self._copier.fail(self._copies.open(self._copier.topics.values()))
        self.opened |= self.moving
        self.choose()
        self._copier.fail(TopicFailure(name, "it has just been created at the source") for name in self.moving)

    def _require_quiet(self, before: SourceState) -> SourceState:
        now = SourceState.read(self._source, self.moving, before.groups)
        if signs := signs_of_use(self._source, before._replace(groups=within(before.groups, self.moving)), now):
            raise CommandError(
                f"no topic was opened, because the source is not quiet: {_listing(signs)}. Stop the applications of "
                "these topics, and run the command again"
            )
        return now

    def _compare_ends(self) -> None:
        """Fail each topic whose copy has not ended up at the ends that the copier has read at the source."""
        found = tails(self._target, self._copier.ends)
        self._copier.fail(
            TopicFailure(each.topic, f"{each} ends at {tail.end} on the target, but at {end} at the source")
            for each, tail in found.items()
            if tail.end != (end := self._copier.topics[each.topic].ends[each.partition])
        )


def open_without_source(target: ClusterClient, choice: TopicChoice) -> tuple[set[str], dict[str, str]]:
    """Open the chosen topics that are being filled, at the ends that they have.

    Returns the chosen copies that are open now, and why other topics are not. Raises like `Migration`.
    """
    require_filling(target)
    listed = described_topics(target, target.clock, None, target.failover_timeout_ms)
    copies = copies_on(target, choice.among(listed))
    partitions = {name: _partitions(listed[name]) for name, each in copies.items() if each.is_filling}
    found = tails(target, [each for own in partitions.values() for each in own])
    opened = {
        name: Origin(copies[name].topic_id, tuple(found[each].end for each in own)) for name, own in partitions.items()
    }
    failures = {name: describe(each.code, each.message) for name, each in write_origins(target, opened).items()}
    failures |= dict.fromkeys(choice.named - choice.excluded - copies.keys(), "the target has no copy of it")
    return copies.keys() - failures.keys(), failures


def _partitions(topic: TopicMetadata) -> list[TopicPartition]:
    return [TopicPartition(topic.name, number) for number in sorted(topic.partitions)]


def _listing(reasons: Collection[str]) -> str:
    shown = list(reasons)[:_NAMED_REASONS]
    return "; ".join(shown + ([f"and {len(reasons) - len(shown)} more"] if len(reasons) > len(shown) else []))
