"""Topics, with their partitions, replication factors and configs."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, NamedTuple, Self

from odradek.client.admin.origins import read_origins
from odradek.client.admin.topics import (
    BROKER_DEFAULT,
    NOT_YET,
    TOPIC_PATIENCE_MS,
    create_topics,
    grow_topics,
    new_topic,
    topics_seen,
)
from odradek.client.errors import CommandError
from odradek.client.placement.replicas import Ongoing, ongoing
from odradek.cluster_file.edits import (
    DENIALS,
    Drift,
    Edit,
    Findings,
    Objection,
    Phase,
    Site,
    ValidatedEdit,
    plain_error,
)
from odradek.cluster_file.model import MIN_ISR, Declaration, TopicSpec
from odradek.cluster_file.sections.config_risks import brevity_risk
from odradek.cluster_file.sections.configs import ConfigEdit, config_edits, read_configs, shown
from odradek.cluster_file.sections.first_retentions import mark_first_retentions
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_metadata import TopicMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.schemas.registry.subjects import acl_topic
from odradek.timer.polling import wait_until

if TYPE_CHECKING:
    from odradek.cluster_file.sections.configs import Described

_FACTOR = "replication-factor"
_TOPIC_WEIGHT = 1
"""The controller's work for a topic, in that for a partition."""


@dataclass(frozen=True)
class TopicCreation(ValidatedEdit):
    spec: TopicSpec

    @property
    def weight(self) -> int:
        return _TOPIC_WEIGHT + (self.spec.partitions or 1)

    @property
    def needs(self) -> str:
        return f"Create on topic {self.name}"

    @classmethod
    def request(cls, site: Site, edits: Sequence[Self], *, validate_only: bool) -> list[tuple[int, str | None]]:
        topics = [
            new_topic(
                each.name,
                each.spec.partitions or BROKER_DEFAULT,
                each.spec.replication_factor or BROKER_DEFAULT,
                (each.spec.configs or {}).items(),
            )
            for each in edits
        ]
        return create_topics(site.client, topics, validate_only=validate_only)

    @classmethod
    def send(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        results = cls.request(site, edits, validate_only=False)
        return [
            edit.against_existing(site) if result[0] == ErrorCode.TOPIC_ALREADY_EXISTS else edit.objection(*result)
            for edit, result in zip(edits, results, strict=True)
        ]

    def against_existing(self, site: Site) -> Objection | None:
        """The topic is that of a request whose response was lost, or a client has created it since the comparison."""
        differences: list[str] = []

        def is_known() -> bool:
            findings = Findings()
            edits = list(compare_topics(site, Declaration({self.name: self.spec}), findings))
            differences[:] = [*(str(drift) for each in edits for drift in each.drifts), *findings.problems]
            return not any(isinstance(each, TopicCreation) for each in edits)

        if not wait_until(is_known, site.client.clock, TOPIC_PATIENCE_MS, interval_ms=100):
            return self.objection(ErrorCode.TOPIC_ALREADY_EXISTS, None)
        text = f"another client has created it meanwhile, and it differs ({'; '.join(differences)})"
        return Objection(text, may_pass=True) if differences else None


@dataclass(frozen=True)
class PartitionGrowth(ValidatedEdit):
    count: int

    @property
    def weight(self) -> int:
        return _TOPIC_WEIGHT + self.count

    @property
    def needs(self) -> str:
        return f"Alter on topic {self.name}"

    @classmethod
    def request(cls, site: Site, edits: Sequence[Self], *, validate_only: bool) -> list[tuple[int, str | None]]:
        return grow_topics(site.client, {each.name: each.count for each in edits}, validate_only=validate_only)


@dataclass(frozen=True)
class FactorEdit(Edit):
    factor: int
    AT_ONCE = 1_000_000  # one plan spreads the replicas of all topics

    @classmethod
    def check(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        assert site.factors is not None
        denials = super().check(site, edits)
        return denials if any(denials) else cls._call(site.factors.check, edits)

    @classmethod
    def send(cls, site: Site, edits: Sequence[Self]) -> list[Objection | None]:
        assert site.factors is not None
        return cls._call(site.factors.change, edits)

    @classmethod
    def _call(cls, method: Callable[[Mapping[str, int]], None], edits: Sequence[Self]) -> list[Objection | None]:
        try:
            method({each.name: each.factor for each in edits})
        except CommandError as error:
            return [Objection(str(error))] * len(edits)
        return [None] * len(edits)


class ReplicaCounts(NamedTuple):
    """The numbers of replicas that a topic's partitions have before and after the reassignments in progress."""

    before: set[int]
    after: set[int]


def read_topics(site: Site, names: Collection[str] | None) -> dict[str, TopicMetadata]:
    """The metadata of these topics, or of all."""
    return topics_seen(site.ask, names)


def replica_counts(
    site: Site, topics: Sequence[TopicMetadata], expected: Mapping[str, int]
) -> dict[str, ReplicaCounts]:
    """Count replicas. Reassignments are listed only if a partition looks as if it might be moving."""
    running: dict[TopicPartition, Ongoing] = {}
    if any(
        len(each.isr) < len(each.replicas) or len(each.replicas) != expected[topic.name]
        for topic in topics
        for each in topic.partitions.values()
    ):
        with contextlib.suppress(ApiError):  # a login that may not list them may not move replicas either
            running = ongoing(site.client)
    found = {topic.name: ReplicaCounts(set(), set()) for topic in topics}
    for topic in topics:
        for number, each in topic.partitions.items():
            move = running.get(TopicPartition(topic.name, number)) or Ongoing(each.replicas, [], [])
            found[topic.name].before.add(len(move.replicas) - len(move.adding))
            found[topic.name].after.add(len(move.target))
    return found


def compare_topics(site: Site, declaration: Declaration, findings: Findings) -> Iterator[Edit]:
    specs, present, missing = declaration.topics, {}, []
    metadata = read_topics(site, specs)
    for name in specs:
        error = metadata[name].error if name in metadata else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        if error in NOT_YET:
            missing.append(name)
        elif error in DENIALS:
            findings.problems.append(f"the login needs Describe on topic {name}")
        elif error:
            findings.problems.append(f"topic {name}: {plain_error(error, None)}")
        else:
            present[name] = metadata[name]
    findings.problems += _collisions(missing)
    yield from (_creation(name, specs[name]) for name in missing)
    edits = list(_topic_edits(site, specs, present, findings))
    if site.adds_only:
        yield from (each for each in edits if isinstance(each, ConfigEdit))
        return
    counts = {name: len(topic.partitions) for name, topic in present.items()}
    too_wide = [name for name, count in counts.items() if count > (specs[name].partitions or count)]
    with_schemas = present.keys() & map(acl_topic, declaration.subjects)
    _skip_copies(site, {*too_wide, *with_schemas, *(each.name for each in edits)}, findings)
    for name in sorted(set(too_wide) - findings.skipped_topics):
        problem = f"has {counts[name]} partitions, which cannot be reduced to {specs[name].partitions}"
        findings.problems.append(f"{declaration.where('topic', name)} {problem}")
    yield from (each for each in edits if each.name not in findings.skipped_topics)


def _topic_edits(
    site: Site, specs: Mapping[str, TopicSpec], present: Mapping[str, TopicMetadata], findings: Findings
) -> Iterator[Edit]:
    wanted = {name: configs for name in present if (configs := specs[name].configs) is not None}
    described = read_configs(site, "topic", list(wanted), findings)
    moves = {} if site.adds_only else {each.name: each for each in _factor_edits(site, specs, present, findings)}
    yield from moves.values()
    edits = list(config_edits(site, "topic", wanted, described))
    for each in edits if site.adds_only else mark_first_retentions(site, edits, present, described):
        yield from _around_move(each, present[each.name], moves.get(each.name), described[each.name])
    for name, topic in present.items():
        if (count := specs[name].partitions or 0) > len(topic.partitions):
            risk = "keys move to other partitions, and consumers that start at the end can miss records"
            drift = Drift("topic", name, "partitions", str(len(topic.partitions)), str(count), risk)
            yield PartitionGrowth(Phase.PARTITIONS, (drift,), count)


def _skip_copies(site: Site, names: set[str], findings: Findings) -> None:
    """A restore or a migration withholds configs, and imports schemas, until it opens its topics."""
    for name, origin in sorted(read_origins(site.client, names).items()) if names else ():
        if origin.is_filling:
            findings.skipped_topics.add(name)
            findings.notes.append(f"topic {name} and its schemas are skipped, because it is being restored or migrated")


def _collisions(names: list[str]) -> Iterator[str]:
    """Brokers validate each new topic only against the existing ones."""
    seen: dict[str, str] = {}
    for name in names:
        if (other := seen.setdefault(name.replace(".", "_"), name)) != name:
            yield f"the topics {other} and {name} collide, because '.' and '_' count as the same"


def _creation(name: str, spec: TopicSpec) -> TopicCreation:
    values = {"partitions": spec.partitions, _FACTOR: spec.replication_factor}
    texts = [f"{key} {value}" for key, value in values.items() if value]
    texts += [f"{key} {shown(key, value)}" for key, value in (spec.configs or {}).items()]
    risk = max((brevity_risk(*each) for each in (spec.configs or {}).items()), default="")
    return TopicCreation(Phase.TOPICS, (Drift("topic", name, "", None, ", ".join(texts), risk),), spec)


def _factor_edits(
    site: Site, specs: Mapping[str, TopicSpec], present: Mapping[str, TopicMetadata], findings: Findings
) -> Iterator[FactorEdit]:
    """A change that an interrupted run has started counts until it has ended."""
    wanted = {name: factor for name in present if (factor := specs[name].replication_factor)}
    for name, (before, after) in replica_counts(site, [present[name] for name in wanted], wanted).items():
        factor = wanted[name]
        if not (others := (before | after) - {factor}):
            continue
        old = " or ".join(map(str, sorted(others)))
        if site.factors is None:
            findings.notes.append(f"topic {name} keeps the replication factor {old}; `odradek apply` changes it")
            continue
        risk = "records have fewer copies" if max(others) > factor else ""
        yield FactorEdit(Phase.REPLICAS, (Drift("topic", name, _FACTOR, old, str(factor), risk),), factor)


def _around_move(edit: ConfigEdit, topic: TopicMetadata, move: FactorEdit | None, described: Described) -> list[Edit]:
    """Marks a higher minimum ISR that leaves no replica to spare, and delays it until new replicas exist."""
    least, now = (edit.in_effect.get(MIN_ISR) or "").strip(), described.get(MIN_ISR)
    if not least.isdecimal() or now is None or int(least) <= int(now.value or 1):
        return [edit]
    factor = move.factor if move else min(len(each.replicas) for each in topic.partitions.values())
    (drift,) = (each for each in edit.drifts if each.attribute == MIN_ISR)
    if int(least) >= factor:
        when = "" if int(least) > factor else " whenever a broker is down"
        drift = drift._replace(risk=f"producers with acks=all are refused{when}")
    others = tuple(each for each in edit.drifts if each.attribute != MIN_ISR)
    if move is None:
        return [replace(edit, drifts=(*others, drift))]
    rest = replace(edit, drifts=others, values={key: value for key, value in edit.values.items() if key != MIN_ISR})
    later = replace(edit, phase=Phase.CONFIGS_OF_NEW_REPLICAS, drifts=(drift,), values={MIN_ISR: edit.values[MIN_ISR]})
    return [*([rest] if others else []), later]
