"""One drawn story: ZooKeeper is restored, with or without the command, or a directory only looks as if it was."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

from odradek.controller.elections.eligibility import BRIEF_WAIT_MS
from odradek.controller.zk.znodes import paths
from odradek.network.protocol.messages.delete_topics import DeleteTopicsRequest
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real import scripted_site
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.files import Directory
from tests.simulation.real.scripted_site import TP
from tests.simulation.restores.site import REPLICAS, SESSION_MS, DrawnSite
from tests.simulation.seeds import Outcome, run_seed
from tests.simulation.tiered.run import import_tiering

CONFIG = scripted_site.CONFIG | {
    "zookeeper.session.timeout.ms": str(SESSION_MS),
    "replica.high.watermark.checkpoint.interval.ms": "300",
    "replica.fetch.wait.max.ms": "300",
    "controlled.shutdown.max.retries": "1",
    "controlled.shutdown.retry.backoff.ms": "50",
}
_TOLD = ("broker.replication", "controller")


def declared_restore(site: DrawnSite) -> None:
    """Nothing is lost, whichever broker starts first and whatever crashes. A second restore may use the same backup."""
    site.live(site.rng.randint(0, 3))
    backup = site.cluster.zookeeper.copy()
    for _ in range(site.rng.choice((1, 1, 2))):
        site.live(site.rng.randint(1, 6))
        used_epoch = max(_epoch_of_last_record(site, number) for number in site.up)
        later = site.cluster.zookeeper.copy()
        site.end(*site.shuffled(site.up))
        site.restore(backup)
        site.mark_restored()
        site.counts["declared restores"] += 1
        _start_with_crashes(site, used_epoch)
        if site.come_to_rest() or site.voidings() != [True, False]:
            raise InvariantBroken(Invariant.RESTORE_COMPARES, f"voided (True) and led: {site.voidings()}")
        site.check_served(site.values)
        site.check_agreement()
        if lost := site.set_aside().intersection(site.values):
            raise InvariantBroken(Invariant.NO_FALSE_ALARM, f"{len(lost)} acknowledged records are set aside")
        backup = site.rng.choice((backup, later, site.cluster.zookeeper.copy()))


def _epoch_of_last_record(site: DrawnSite, number: int) -> int:
    """As in Kafka, a start forgets a later epoch that has no records. Such an epoch can be used again."""
    log = site.log(number)
    return log.leader_epoch_cache.epoch_at(log.log_end_offset - 1)


def _start_with_crashes(site: DrawnSite, used_epoch: int) -> None:
    rng = site.rng
    for number in site.shuffled():
        while rng.random() < 0.35:
            site.cluster.brokers[number].start()
            site.pause(rng.randint(0, 120))
            site.cluster.brokers[number].kill()
            site.counts["crashes during a start"] += 1
        site.start(number)
        must_wait = len(REPLICAS) - len(site.up) >= site.min_isr
        if must_wait:
            site.pause(rng.choice((0, 500, BRIEF_WAIT_MS + 1_000)))
        else:
            site.wait(lambda: site.voidings()[-1:] == [False], Invariant.RESTORE_COMPARES)
            if site.state.leader_epoch <= used_epoch:
                raise InvariantBroken(Invariant.LEADER_EPOCH, f"{site.state} reuses an epoch up to {used_epoch}")
        if must_wait and False in site.voidings():
            raise InvariantBroken(Invariant.RESTORE_COMPARES, f"{site.state} was elected while only {site.up} run")
        site.write(1)


def undeclared_restore(site: DrawnSite) -> None:
    """No record is destroyed, and none is given up unless a leader took writes before all replicas were back."""
    rng = site.rng
    site.live(rng.randint(0, 2))
    if has_unaware := rng.random() < 0.8:
        site.come_to_rest()
    backup, order = site.cluster.zookeeper.copy(), site.shuffled()
    if has_unaware:  # the first to start has no sign of the restore, and the second may have missed records too
        site.kill(order[0])
        site.pause(500)
        site.write(2)
        site.raise_epochs(*rng.choices(order[1:], k=rng.randint(0, 5)))
        if rng.random() < 0.4:
            site.end(order[1])
            site.pause(500)
            site.write(2)
    else:
        site.live(rng.randint(1, 6))
    site.pause(700)  # a follower knows a record as committed once it has checkpointed its high watermark
    site.end(*site.shuffled(site.up))
    site.restore(backup)
    earlier, writes_early = list(site.values), rng.random() < 0.6
    for number in order[:-1]:
        site.start(number)
        site.pause(rng.choice((0, 500, *[BRIEF_WAIT_MS + 2_000] * 4)) if number == order[0] else rng.choice((0, 900)))
        site.write(rng.randint(1, 4) if writes_early else 0)
    site.counts["undeclared restores"] += 1
    if ahead := site.come_to_rest():
        site.counts["replicas that stay out"] += len(ahead)
        _check_staying_out(site, ahead)
        logs = _continuations(site, ahead)
        site.end(*site.shuffled())
        site.mark_restored()
        site.start(*ahead)
        if site.come_to_rest():
            raise InvariantBroken(Invariant.RESTORE_COMPARES, "a replica stays out after the remedy")
        if site.served() not in logs:
            raise InvariantBroken(Invariant.RESTORE_COMPARES, f"the remedy has elected none of {ahead}")
        site.check_agreement()
    if site.values == earlier:
        site.check_served(earlier)
    kept = site.set_aside().union(*(site.stored(number, "*.log") for number in REPLICAS))
    if destroyed := [value for value in site.values if value not in kept]:
        raise InvariantBroken(Invariant.KEPT_COPIES, f"{len(destroyed)} records are gone, from {destroyed[0]} on")


def _continuations(site: DrawnSite, ahead: list[int]) -> list[list[bytes]]:
    """The logs that begin with all records of a replica that is ahead.

    A crashed replica that had those records can have followed the leader unnoticed, if the leader reused its epoch.
    """
    logs = {number: site.stored(number, "*.log") for number in REPLICAS}
    return [log for log in logs.values() if any(log[: len(logs[number])] == logs[number] for number in ahead)]


def _check_staying_out(site: DrawnSite, ahead: list[int]) -> None:
    """Also while the partition's epochs pass theirs, and when they start first."""
    files, since = [site.segments(number) for number in ahead], len(site.cluster.zookeeper.writes)
    served = site.served()
    for _ in range(site.rng.randint(1, 2)):
        site.end(*site.shuffled())
        site.start(*ahead)
        if site.come_to_rest() != ahead:
            raise InvariantBroken(Invariant.NO_FALSE_RESTORE, f"{ahead} do not stay out of {site.state}")
        site.write(1)
    if True in site.voidings(since) or files != [site.segments(number) for number in ahead]:
        raise InvariantBroken(Invariant.NO_FALSE_RESTORE, f"{ahead} have voided the state, or changed their logs")
    site.check_served(served, Invariant.NO_FALSE_RESTORE)


def stale_directory(site: DrawnSite) -> None:
    """A broker returns with the directory of a deleted topic, from which the operator removes the topic id."""
    rng, number = site.rng, site.rng.choice(REPLICAS)
    site.write(rng.randint(0, 8))
    site.raise_epochs(*rng.choices(REPLICAS, k=rng.choice((0, 4))))
    stale, deleted = stale_copy(site, number)
    site.write(rng.choice((0, 2, 9)))
    site.counts["stale directories"] += 1
    _return_with(site, number, stale, without="partition.metadata")
    if served := set(site.served()).intersection(deleted):
        raise InvariantBroken(Invariant.TOPIC_IDENTITY, f"{len(served)} records of the deleted topic are served")


def stale_copy(site: DrawnSite, number: int) -> tuple[Directory, list[bytes]]:
    """Delete the topic and create it again. Returns the disk that a broker had before, and the deleted records."""
    site.stop(number)
    stale = site.cluster.disk.copy(site.cluster.brokers[number].directory)
    site.come_to_rest()
    request = DeleteTopicsRequest(topic_names=[TP.topic], timeout_ms=3_000)
    assert not site.ask(site.controller, request, 3).responses[0].error_code
    site.wait(lambda: paths.topic(TP.topic) not in site.cluster.zookeeper.nodes)
    deleted, site.values = site.values, []
    site.pause(200)
    site.create_topic(site.controller, min_insync_replicas=site.min_isr)
    site.pause(200)
    return stale, deleted


def copied_directory(site: DrawnSite) -> None:
    """A broker gets the directory that it has in a copy of the cluster, which has gone on for longer."""
    rng, number, disk = site.rng, site.rng.choice(REPLICAS), site.cluster.disk
    site.end(*site.shuffled())
    site.pause(SESSION_MS)
    zookeeper, values = site.cluster.zookeeper.copy(), list(site.values)
    disks = {each.directory: disk.copy(each.directory) for each in site.cluster.brokers.values()}
    site.come_to_rest()
    site.write(rng.randint(0, 8))
    site.raise_epochs(*rng.choices(REPLICAS, k=5))
    site.end(*site.shuffled())
    copied, site.values = disk.copy(site.cluster.brokers[number].directory), values
    site.restore(zookeeper)
    for directory, content in disks.items():
        disk.put(directory, content)
    site.come_to_rest()
    site.write(rng.randint(1, 4))
    site.counts["copied directories"] += 1
    _return_with(site, number, copied)


def _return_with(site: DrawnSite, number: int, content: Directory, without: str | None = None) -> None:
    """The other brokers serve meanwhile. The broker is restarted, and the live records stay on every ISR member."""
    site.pause(500)
    site.stop(number)
    site.wait(lambda: site.state.leader not in (-1, number) and paths.CONTROLLER in site.cluster.zookeeper.nodes)
    since = len(site.cluster.zookeeper.writes)
    site.cluster.disk.put(site.cluster.brokers[number].directory, content)
    if without is not None:
        with site.disk(number) as (_, log):
            del log.names[without]
    for _ in range(site.rng.randint(1, 2)):
        site.start(number)
        site.pause(site.rng.choice((0, 30, 1_000)))
        site.end(number)
    if ahead := site.come_to_rest():
        site.counts["replicas that stay out"] += len(ahead)
        _check_staying_out(site, ahead)
    if True in site.voidings(since) or ahead not in ([], [number]):
        raise InvariantBroken(Invariant.NO_FALSE_RESTORE, f"voided and led: {site.voidings(since)}; ahead: {ahead}")
    site.check_served(site.values)
    site.check_agreement()


STORIES = (
    declared_restore,
    undeclared_restore,
    stale_directory,
    declared_restore,
    undeclared_restore,
    copied_directory,
)


class Run:
    """The seeds take turns among the stories."""

    def __init__(self, seed: int, directory: Path) -> None:
        self.cluster = Cluster(seed, directory, 4, CONFIG)
        self.counts: Counter[str] = Counter()

    def go(self) -> None:
        site = DrawnSite(self.cluster, self.counts)
        site.create()
        STORIES[self.cluster.seed % len(STORIES)](site)


def run(seed: int) -> Outcome:
    import_tiering()
    return run_seed(seed, Run, _TOLD)
