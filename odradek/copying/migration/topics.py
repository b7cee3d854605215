"""Which topics a migration moves, and their creation on the target with the settings that the source has in effect."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from odradek.client.admin.origins import Origin, read_origins
from odradek.client.placement.machines import machine_count
from odradek.copying.copier.cluster_target import ClusterTarget
from odradek.copying.copier.sides import SourceTopic, Tail, TopicFailure
from odradek.copying.settings import LIMITS, POLICY, apply_settings, for_copy, read_settings
from odradek.copying.topics import create_copy, internal_topics, replica_count
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import TopicMetadata


class TopicChoice(NamedTuple):
    """The topics that the user has `named`, or else all, without the `excluded` and the internal ones."""

    named: frozenset[str] = frozenset()
    excluded: frozenset[str] = frozenset()

    def among(self, topics: Mapping[str, TopicMetadata]) -> set[str]:
        """Return the chosen names. One that is named counts even if the cluster does not list it."""
        return set(self.named or topics) - self.excluded - internal_topics(topics)


def copies_on(target: ClusterClient, names: Collection[str]) -> dict[str, Origin]:
    """Return the origins of those topics that the target has as copies, and that the login may describe."""
    return read_origins(target, [name for name, each in target.metadata(names).topics.items() if each.partitions])


class MigrationTarget(ClusterTarget):
    """A `ClusterTarget` whose topics have their source's settings before they get any record."""

    def __init__(
        self, source: ClusterClient, target: ClusterClient, replication_factor: int | None, warn: Callable[[str], None]
    ) -> None:
        """Without a `replication_factor`, a topic gets its source's, but at most one replica for each machine."""
        super().__init__(target, target.clock, self._create_like)
        self._source = source
        self._target = target
        self._factor = replication_factor
        self._machines = machine_count(target)
        self._warn = warn

    def prepare(self, topics: Sequence[SourceTopic]) -> dict[str, Sequence[Tail] | TopicFailure]:
        found = super().prepare(topics)
        failures = self.follow_settings([name for name, each in found.items() if not isinstance(each, TopicFailure)])
        return found | {each.topic: each for each in failures}

    def follow_settings(self, names: Collection[str]) -> list[TopicFailure]:
        """Set what differs from the source. A topic fails if its copy could lose records that the source keeps."""
        theirs, unread = read_settings(self._source, names)
        ours, denied = read_settings(self._target, theirs)
        reasons = {name: f"the source refuses the {error}" for name, error in unread.items()}
        reasons |= {name: f"the target refuses the {error}" for name, error in denied.items()}
        for name, own in ours.items():
            replicas = replica_count(self._target.topic(name))
            wanted, left_out = for_copy(theirs[name], own.in_effect, None, replicas, 0)
            changed = {key: value for key, value in wanted.items() if own.own.get(key) != value}
            for key, reason in (left_out | apply_settings(self._target, name, changed)).items():
                if key == POLICY or key in LIMITS:
                    reasons[name] = f"the target refuses its {key}: {reason}"
                elif key not in own.own:
                    self._warn(f"topic {name}: {key} is left out: {reason}")
        return [TopicFailure(*each) for each in reasons.items()]

    def _create_like(self, topic: SourceTopic) -> None:
        factor = self._factor or min(replica_count(self._source.topic(topic.name)), self._machines)
        create_copy(self._target, topic.name, len(topic.ends), factor, {})
