"""The state of a cluster as clients can see it, for ``odradek cluster health``: what is asked, and how bad it is.

Everything comes over the protocol, so it works on clusters of Apache Kafka too. How far a replica is behind is the
difference between its log end offset and the leader's; a broker tells its own to a request in the name of the debugging
replica (-2), which need not go to the leader.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from enum import IntEnum

from odradek.broker.admin.configs import TOPIC_RESOURCE
from odradek.broker.config.dynamic.view import Source
from odradek.cli.cluster.unused_logs import REMEDY, UnusedLog, unused_logs
from odradek.client.admin.configs import describe_configs
from odradek.client.admin.damage import Damaged, damage_lines, damaged, unchecked
from odradek.client.admin.election_waits import summary, waits
from odradek.client.admin.log_dirs import describe_log_dirs, directories_of, held_back_on
from odradek.client.errors import CommandError
from odradek.client.offsets import DEBUGGING_REPLICA, LATEST, ask_broker
from odradek.client.placement.machines import Machines, ask_machines
from odradek.client.placement.replicas import Ongoing, ongoing
from odradek.controller.elections.quorum import default_min_isr, machines_of, settled_min_isr, suffice
from odradek.log.config import BY_MACHINES
from odradek.log.segments.salvage import committed_in
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient, ClusterUnavailable
from odradek.network.client.cluster_metadata import ClusterMetadata, PartitionMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.protocol.replica_tags import MARK, History, Lack, OutsideReplica
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.reporting.plurals import counted, first_few

_TIMEOUT_MS = 5_000
# Topics of one DescribeConfigs, partitions of one ListOffsets: so that no request gets too large.
_AT_ONCE = 1_000
_NAMED = 5
_FORBIDDEN = (
    "no permission for the cluster (CLUSTER_AUTHORIZATION_FAILED); the health check requires Describe on the cluster"
)
_NO_CONFIGS = (
    "a broker has sent metadata, but none sends the topics' configs, so ZooKeeper probably has no quorum; "
    "--zookeeper checks its servers"
)
_ISOLATED = "reaches neither ZooKeeper's quorum nor its in-sync followers"
_OUTSIDE: dict[int, str] = {
    History.AHEAD: "replicas that are ahead of their leaders stay out of the ISR. To keep their records, as after a "
    "restore of ZooKeeper, stop all brokers, run `odradek cluster mark-restored`, and start these brokers first; the "
    "leaders' other records are then set aside. To keep the leaders' records, stop the broker and move the directory "
    "out of log.dirs",
    History.FOREIGN: "replicas that had no topic id and are ahead of their leaders stay out of the ISR, since they may "
    "be of a deleted topic. Stop the broker and move the directory out of log.dirs",
    History.MISMATCHED: "replicas have the directory of another topic of the same name, and do not serve. Stop the "
    "broker and move the directory out of log.dirs",
}
_UNFOLLOWED = (
    "no follower is in sync with these brokers. If that lasts, a firewall or a wrong advertised.listeners probably "
    "keeps the other machines from their inter-broker port"
)
_ONLY_COPIES = (
    "replicas have the directory of another topic of the same name, and no other replica serves their partitions, so "
    "these may be the only copies. Start any absent replica first. If all replicas are named here, as after a restore "
    "of ZooKeeper, keep the records: stop all brokers, delete partition.metadata in each directory, run `odradek "
    "cluster mark-restored`, and start the brokers. --json lists all directories"
)


class Severity(IntEnum):
    """What a monitor makes of it; the values are the exit codes of `cluster health`."""

    OK = 0
    WARNING = 1
    CRITICAL = 2


class CriticalError(CommandError):
    """The brokers cannot answer all questions, but the state is known to be critical."""

    def __init__(self, message: str) -> None:
        super().__init__(message, exit_code=Severity.CRITICAL)


@dataclass(frozen=True, slots=True)
class Limits:
    """Holds the thresholds of the health check's warnings and critical findings. Disk use and skew are percentages."""

    disk_warning: int
    disk_critical: int
    skew_warning: int | None
    """None accepts any leaders: every restart leaves them uneven, and the controller moves them back by itself."""
    brokers: int = 0
    """So many brokers have to run, and each has to know all of them."""
    ignores_tiering: bool = False


@dataclass(frozen=True, slots=True)
class Disk:
    """One log directory: used part of its disk in percent (None: not told), and its error."""

    broker: int
    directory: str
    used: int | None
    usable_bytes: int | None
    error: bool
    hangs: bool = False
    resumes_at_bytes: int = 0
    """The free space that it needs to take records again; 0 unless it has reached its reserve."""
    largest_topics: tuple[tuple[str, int], ...] = ()
    """The names and bytes, if it has reached its reserve."""
    used_inodes: int | None = None
    """In percent; None if the broker does not tell, or the file system has no limit."""

    @property
    def is_full(self) -> bool:
        return self.resumes_at_bytes > 0


@dataclass(frozen=True, slots=True)
class Lag:
    """How many records the log end of a replica is behind the leader's."""

    partition: TopicPartition
    broker: int
    records: int


@dataclass(slots=True)
class Picture:
    """What was found."""

    metadata: ClusterMetadata
    min_isr: dict[str, int]
    reassigning: list[TopicPartition] = field(default_factory=list)
    disks: list[Disk] = field(default_factory=list)
    lags: list[Lag] = field(default_factory=list)
    silent: list[int] = field(default_factory=list)
    """Brokers that are registered and do not answer."""
    seen: dict[int, frozenset[int]] = field(default_factory=dict)
    """What each broker that answers tells clients of the live brokers; one that has just started does not know all."""
    held_back: dict[TopicPartition, list[int]] = field(default_factory=dict)
    """Compacted partitions that keep tombstones or markers, with the absent replicas that they wait for."""
    tiering: dict[int, str] = field(default_factory=dict)
    """By broker: what is wrong with its remote store or its tasks there."""
    damage: list[Damaged] = field(default_factory=list)
    set_aside_bytes: dict[int, int] = field(default_factory=dict, kw_only=True)
    """Of the `.salvaged` files, by broker that has some."""
    committed_aside: dict[int, int] = field(default_factory=dict, kw_only=True)
    """The committed offsets in those files, by broker that has some."""
    scrub_ages_ms: dict[int, int] = field(default_factory=dict)
    """By broker: how long ago its last pass ended. Apache Kafka and earlier releases have no scrub."""
    unscrubbed: list[int] = field(default_factory=list)
    """The brokers that have not checked all their logs yet."""
    unchecked: list[str] = field(default_factory=list)
    outside: list[tuple[int, OutsideReplica]] = field(default_factory=list)
    """The replicas that stay out of the ISR because of what their directories hold, each with its broker."""
    on_one_machine: list[TopicPartition] = field(default_factory=list, kw_only=True)
    """The partitions with several replicas on one machine, apart from those that are being reassigned."""
    ongoing: dict[TopicPartition, Ongoing] = field(default_factory=dict, kw_only=True)
    isolated: list[int] = field(default_factory=list, kw_only=True)
    missing_copies: dict[int, dict[TopicPartition, int]] = field(default_factory=dict, kw_only=True)
    """By broker: the partitions whose only copy it should have, each with its `Lack`."""
    unused_logs: list[UnusedLog] = field(default_factory=list, kw_only=True)
    machines: Machines = field(default_factory=Machines, kw_only=True)

    @property
    def partitions(self) -> dict[TopicPartition, PartitionMetadata]:
        return {
            TopicPartition(name, number): each
            for name, topic in sorted(self.metadata.topics.items())
            for number, each in sorted(topic.partitions.items())
        }

    @property
    def missing(self) -> list[int]:
        """Brokers that hold replicas and are not registered."""
        named = {broker for each in self.partitions.values() for broker in each.replicas}
        return sorted(named - self.metadata.brokers.keys())

    @property
    def behind(self) -> list[int]:
        """Brokers that do not know all live brokers (yet)."""
        known = frozenset(self.metadata.brokers).union(*self.seen.values())
        return sorted(broker for broker, seen in self.seen.items() if seen != known)

    @property
    def offline(self) -> list[TopicPartition]:
        return [tp for tp, each in self.partitions.items() if each.leader < 0]

    @property
    def under_replicated(self) -> list[TopicPartition]:
        return [tp for tp, each in self.partitions.items() if len(each.isr) < len(each.replicas)]

    @property
    def under_min_isr(self) -> list[TopicPartition]:
        """The partitions that refuse writes with acks=all, by the brokers' rule, which also counts machines."""
        machine_of = {
            broker: each.brokers[0] for broker, each in self.machines.supervised.items() if not each.may_share
        }
        found = []
        for tp, each in self.partitions.items():
            adding, min_isr = self.ongoing[tp].adding if tp in self.ongoing else (), self.min_isr.get(tp.topic, 1)
            if min_isr == BY_MACHINES:
                min_isr = default_min_isr(len({self.machines.of(it) for it in each.replicas if it not in adding}))
            min_isr = settled_min_isr(min_isr, each.replicas, adding)
            if not suffice(each.isr, min_isr, len(each.replicas), machines_of(each.replicas, adding, machine_of)):
                found.append(tp)
        return found

    @property
    def not_preferred(self) -> list[TopicPartition]:
        """Partitions that another than the first of their replicas leads, although that one is in sync."""
        return [
            tp
            for tp, each in self.partitions.items()
            if each.replicas and each.leader not in (-1, each.replicas[0]) and each.replicas[0] in each.isr
        ]

    @property
    def leaders(self) -> dict[int, int]:
        """How many partitions each live broker leads."""
        count = dict.fromkeys(sorted(self.metadata.brokers), 0)
        for each in self.partitions.values():
            if each.leader in count:
                count[each.leader] += 1
        return count

    @property
    def largest_lag(self) -> Lag | None:
        return max(self.lags, key=lambda lag: lag.records, default=None)


@dataclass(frozen=True, slots=True)
class Finding:
    """One line of what is wrong."""

    severity: Severity
    text: str


def look(client: ClusterClient) -> Picture:
    """Ask everything. Raises CommandError, ApiError and OSError where nobody answers at all, or not to this user; a
    single broker that does not answer is part of the picture."""
    metadata = client.metadata()
    if metadata.isolated is not None:
        raise CriticalError(
            f"broker {metadata.isolated.broker} is isolated: it {_ISOLATED}, so its metadata may be old. Check the "
            "network and the other machines, and ask one of their brokers"
        )
    try:
        picture = Picture(metadata, _min_isr(client, sorted(metadata.topics)))
    except ClusterUnavailable:
        raise CommandError(_NO_CONFIGS) from None
    if metadata.controller_id in metadata.brokers:
        try:
            picture.ongoing = ongoing(client)
            picture.reassigning = sorted(picture.ongoing)
        except (ApiError, ConnectionFailed) as error:
            if isinstance(error, ApiError) and error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                raise CommandError(_FORBIDDEN) from None
            picture.silent.append(metadata.controller_id)
    ends: dict[TopicPartition, dict[int, int]] = {}
    partitions = picture.partitions
    answers = {}
    for broker in sorted(metadata.brokers):
        try:
            asked_first = MetadataRequest(topics=[], unknown_tags=MARK)
            seen = ClusterMetadata.of(client.call_broker(broker, asked_first, _TIMEOUT_MS))
            picture.isolated += [] if seen.isolated is None else [broker]
            picture.seen[broker] = frozenset(seen.brokers)
            picture.disks += _disks(client, broker)
            held_back = held_back_on(client, broker, _TIMEOUT_MS)
            picture.missing_copies[broker] = {
                TopicPartition(it.topic, it.partition): it.lack for it in held_back.missing
            }
            picture.outside += [(broker, each) for each in held_back.outside]
            if picture.under_replicated:
                picture.held_back |= {TopicPartition(it.topic, it.partition): it.absent for it in held_back.partitions}
            tiers = describe_log_dirs(client, broker, [], _TIMEOUT_MS, include_tiers=True, include_damage=True)
            answers[broker] = tiers
            if tiers.remote_problem:
                picture.tiering[broker] = tiers.remote_problem
            held = [tp for tp, each in partitions.items() if broker in each.replicas and each.leader >= 0]
            for tp, end in _ends(client, broker, held).items():
                ends.setdefault(tp, {})[broker] = end
        except (ApiError, CommandError, ConnectionFailed):
            picture.silent = sorted({*picture.silent, broker})
    missing = set[TopicPartition]().union(*picture.missing_copies.values())
    for broker in sorted(metadata.brokers.keys() - set(picture.silent)):
        with suppress(CommandError, ConnectionFailed):
            picture.unused_logs += unused_logs(client, broker, partitions, missing)
    picture.machines, moving = ask_machines(client, answers), set(picture.reassigning)
    picture.on_one_machine = [
        tp for tp, it in partitions.items() if tp not in moving and picture.machines.is_shared(it.replicas)
    ]
    picture.damage = damaged(metadata, answers)
    picture.set_aside_bytes = {n: sum(f.size for f in each.set_aside) for n, each in answers.items() if each.set_aside}
    committed = {n: sum(committed_in(f.path) for f in each.set_aside) for n, each in answers.items()}
    picture.committed_aside = {n: count for n, count in committed.items() if count}
    picture.scrub_ages_ms = {broker: each.scrub_age_ms for broker, each in answers.items() if each.scrub_age_ms >= 0}
    picture.unscrubbed = [n for n in sorted(metadata.brokers) if not (n in answers and answers[n].scrub_has_completed)]
    picture.unchecked = unchecked(answers)
    for tp, by_broker in ends.items():
        led_to = by_broker.pop(partitions[tp].leader, None)
        if led_to is not None:
            picture.lags += [Lag(tp, broker, max(0, led_to - end)) for broker, end in by_broker.items()]
    return picture


def findings(picture: Picture, limits: Limits) -> list[Finding]:
    """What is wrong, the worst first."""
    found = []

    def tell(severity: Severity, text: str, about: Iterable[object] = ()) -> None:
        found.append(Finding(severity, listing(text, about)))

    if picture.metadata.controller_id not in picture.metadata.brokers:
        tell(Severity.CRITICAL, "no controller")
    if picture.offline:
        tell(Severity.CRITICAL, f"{counted(len(picture.offline), 'partition')} without a leader", picture.offline)
    for line in (*_missing_lines(picture), *summary(waits(picture.metadata))):
        tell(Severity.CRITICAL, line)
    if picture.unused_logs:
        tell(Severity.CRITICAL, REMEDY, sorted(picture.unused_logs))
    for is_served, line in damage_lines(picture.damage):
        tell(Severity.CRITICAL if is_served else Severity.WARNING, line)
    for line in picture.unchecked:
        tell(Severity.WARNING, f"{line}; `odradek log scrub` tries again")
    if picture.silent:
        tell(Severity.CRITICAL, "brokers that do not respond", picture.silent)
    for broker in picture.isolated:
        tell(Severity.CRITICAL, f"broker {broker} is isolated: it {_ISOLATED}")
    offline = set(picture.offline)
    below = [tp for tp in picture.under_min_isr if tp not in offline]
    if below:
        tell(Severity.CRITICAL, f"{counted(len(below), 'partition')} under min.insync.replicas", below)
    running = len(picture.metadata.brokers)
    if running < limits.brokers:
        tell(Severity.CRITICAL, f"{running} of {counted(limits.brokers, 'broker')} running")
    if picture.behind:
        tell(Severity.WARNING, "brokers with an incomplete list of brokers", picture.behind)
    if picture.missing:
        tell(Severity.WARNING, "brokers that hold replicas and are not running", picture.missing)
    if picture.under_replicated:
        tell(
            Severity.WARNING,
            f"{counted(len(picture.under_replicated), 'partition')} under-replicated",
            picture.under_replicated,
        )
    if unfollowed := _unfollowed(picture):
        tell(Severity.WARNING, _UNFOLLOWED, unfollowed)
    for text, directories in _outside_by_remedy(picture).items():
        tell(Severity.WARNING, text, directories)
    for text in picture.machines.differences():
        tell(Severity.WARNING, text)
    if held := picture.held_back:
        absent = sorted({broker for brokers in held.values() for broker in brokers})
        who = f"broker{'s' * (len(absent) > 1)} {', '.join(map(str, absent))}"
        tell(Severity.WARNING, f"compaction is held back by the absent replicas of {who}", sorted(held))
    for disk in picture.disks:
        where = f"{disk.directory} of broker {disk.broker}"
        if disk.hangs:
            tell(Severity.CRITICAL, f"log directory {where} does not respond")
        elif disk.error:
            tell(Severity.CRITICAL, f"log directory {where} has failed")
        elif disk.is_full and limits.disk_critical <= 100:
            tell(Severity.CRITICAL, f"disk of {where} is full, {_remedies(disk)}")
        elif disk.used is not None and disk.used >= limits.disk_warning:
            severity = Severity.CRITICAL if disk.used >= limits.disk_critical else Severity.WARNING
            tell(severity, f"disk of {where} is {disk.used} % full")
        if disk.used_inodes is not None and disk.used_inodes >= limits.disk_warning:
            severity = Severity.CRITICAL if disk.used_inodes >= limits.disk_critical else Severity.WARNING
            tell(severity, f"disk of {where} has used {disk.used_inodes} % of its inodes, and fails without any")
    for broker, problem in () if limits.ignores_tiering else picture.tiering.items():
        tell(Severity.WARNING, f"tiered storage on broker {broker}: {problem}")
    skew = _skew(picture)
    if limits.skew_warning is not None and skew > limits.skew_warning:
        text = f"{skew} % of the partitions are not led by their preferred replica; run `odradek elect-leaders --all`"
        tell(Severity.WARNING, text)
    return sorted(found, key=lambda finding: -finding.severity)


def _missing_lines(picture: Picture) -> list[str]:
    return [
        f"broker {broker} {lack.describe(listing(counted(len(found), 'partition'), found))}"
        for broker, missing in picture.missing_copies.items()
        for lack in Lack
        if (found := sorted(tp for tp in missing if missing[tp] == lack))
    ]


def _unfollowed(picture: Picture) -> list[int]:
    """The leaders that have no follower in any ISR, although one of their followers is in sync with other brokers."""
    followers: dict[int, set[int]] = {}
    followed, in_sync, moving = set(), set[int](), set(picture.reassigning)
    for tp, each in picture.partitions.items():
        if each.leader >= 0:
            in_sync.update(each.isr)
            if len(each.isr) > 1:
                followed.add(each.leader)
            elif tp not in moving:
                followers.setdefault(each.leader, set()).update(set(each.replicas) - {each.leader})
    excused = {*picture.silent, *(broker for broker, _ in picture.outside)}
    excused.update(disk.broker for disk in picture.disks if disk.is_full or disk.error)
    return sorted(leader for leader in followers.keys() - followed if followers[leader] & (in_sync - excused))


def _remedies(disk: Disk) -> str:
    largest = ", ".join(f"{name} ({size / 1e6:,.1f} MB)" for name, size in disk.largest_topics) or "none"
    return (
        f"and takes no records from producers until {disk.resumes_at_bytes / 1e6:,.1f} MB are free "
        f"({(disk.usable_bytes or 0) / 1e6:,.1f} MB now). Largest topics: {largest}. With the default settings, a "
        "larger volume helps within seconds, deleting a topic in about a minute, and lowering retention.bytes or "
        "retention.ms within six minutes"
    )


def _outside_by_remedy(picture: Picture) -> dict[str, list[str]]:
    """Group the replica directories that stay out of their ISRs by the text of their remedy.

    A directory with another topic id is dispensable only if a replica with the right id leads the partition.
    """
    leaders = {tp: each.leader for tp, each in picture.partitions.items()}
    outside = {(broker, TopicPartition(each.topic, each.partition)): each for broker, each in picture.outside}
    found: dict[str, list[str]] = {}
    for (broker, tp), each in outside.items():
        leader = leaders.get(tp, -1)
        is_served = leader in picture.seen and leader not in picture.silent and (leader, tp) not in outside
        is_needed = each.history == History.MISMATCHED and not is_served
        if text := _ONLY_COPIES if is_needed else _OUTSIDE.get(each.history):
            found.setdefault(text, []).append(f"{each.directory} on broker {broker}")
    return found


def listing(text: str, about: Iterable[object]) -> str:
    return f"{text}: {named}" if (named := first_few(about, _NAMED)) else text


def _skew(picture: Picture) -> int:
    """Percent of the partitions whose preferred leader could lead and does not."""
    return round(100 * len(picture.not_preferred) / max(1, len(picture.partitions)))


def _min_isr(client: ClusterClient, topics: list[str]) -> dict[str, int]:
    """A default above Kafka's holds only for those of the topic's partitions that are on enough machines."""
    found = {}
    for first in range(0, len(topics), _AT_ONCE):
        results = describe_configs(client, TOPIC_RESOURCE, topics[first : first + _AT_ONCE], ["min.insync.replicas"])
        for name, entry in ((each.resource_name, entry) for each in results for entry in each.configs):
            is_raised = entry.config_source == Source.DEFAULT and entry.value != "1"
            found[name] = BY_MACHINES if is_raised else int(entry.value)
    return found


def _disks(client: ClusterClient, broker: int) -> list[Disk]:
    found = []
    results = directories_of(client, broker, [])
    if any(each.resumes_at_bytes for each in results):
        results = directories_of(client, broker)
    for result in results:
        sizes = Counter({topic.name: sum(each.partition_size for each in topic.partitions) for topic in result.topics})
        full = result.resumes_at_bytes, tuple(sizes.most_common(_NAMED if result.resumes_at_bytes else 0))
        known = result.total_bytes > 0 and result.usable_bytes >= 0
        used = round(100 * (1 - result.usable_bytes / result.total_bytes)) if known else None
        usable = result.usable_bytes if known else None
        hangs = result.error_code == ErrorCode.REQUEST_TIMED_OUT
        inodes = round(100 * (1 - result.usable_inodes / result.total_inodes)) if result.total_inodes > 0 else None
        found.append(Disk(broker, result.log_dir, used, usable, bool(result.error_code), hangs, *full, inodes))
    return found


def _ends(client: ClusterClient, broker: int, partitions: list[TopicPartition]) -> dict[TopicPartition, int]:
    """Log end offsets of the replicas on a broker; those that it does not tell are left out."""
    ends: dict[TopicPartition, int] = {}
    for first in range(0, len(partitions), _AT_ONCE):
        wanted = dict.fromkeys(partitions[first : first + _AT_ONCE], LATEST)
        ends |= ask_broker(client, broker, wanted, _TIMEOUT_MS, replica_id=DEBUGGING_REPLICA).found
    return ends
