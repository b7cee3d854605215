"""Enumerates what can happen to the starts of three replicas.

A sequence has a bounded number of disturbances, which are orders and faults. Between them, the brokers take any
number of their own steps in any order, so a replica that takes none is absent. All records count as committed, and no
log is tiered or compacted; `histories.py` covers those on whole brokers.

A replica that has diverged does not lead before its next fetch. It then finds the place, unless it ends at its recorded
start and that has no leader epoch. No epoch exposes a stale start on a disk, but the model assumes that a start in
ZooKeeper does not apply to reused offsets.
"""

from collections import deque
from enum import Enum
from itertools import combinations_with_replacement, product
from typing import NamedTuple

from odradek.log.partition.start import events
from odradek.log.partition.start.machine import Effect
from odradek.log.partition.start.value import Stored
from tests.simulation.starts.replica import END, EPOCH, Broken, Replica, checked_step, segments


class Limit(Enum):
    """The exceptions to the invariants, each with the words in which the manual states it."""

    UNSTORED = "crashes before it has stored a deletion"
    UNTOLD = "already started after the deleted records"
    INHERITED = "counts as a deletion once no replica starts earlier"
    POWER_CUT = "leaves a log that ends below its recorded start"
    STALE = "takes the missing or hidden records for deleted"


class World(NamedTuple):
    replicas: tuple = (Replica(),) * 3
    """The first one leads."""
    deleted: int = 0
    """Retention or DeleteRecords has asked to delete the records below this offset."""
    promised: int = 0
    """A leader has seen this deletion reach every replica or ZooKeeper."""
    gone: int = 0
    """No replica had the records below this offset, or an earlier release had stopped serving them."""
    znode: int = 0

    @property
    def leader(self):
        return self.replicas[0]

    def put(self, at, replica):
        return self._replace(replicas=(*self.replicas[:at], replica, *self.replicas[at + 1 :]))

    def unlink(self, files):
        """No broker deletes any copy of an undeleted record, and so none deletes the last."""
        if any(end > max(base, self.deleted) for base, end in files):
            raise Broken(f"the files {files} are deleted with undeleted records")

    def check(self):
        if self.leader.start.offset < self.promised:
            raise Broken("deleted records return")
        for each in self.replicas:
            if each.start.offset > each.end:
                raise Broken("a log starts beyond its end")
            if min(each.start.deleted_below, each.diverges_at) > self.deleted:
                raise Broken("undeleted records count as deleted")
            if min(each.start.recorded, each.diverges_at) > max(self.deleted, self.gone):
                raise Broken("a log passes records that another replica has")
            if each.stored.recorded != each.start.recorded and not each.is_due:
                raise Broken("a start is never stored")


class Cluster:
    """Each step gets a world and a replica's place. It returns the next world, or None if it does not apply."""

    def __init__(self, limits=tuple(Limit)):
        self.limits = limits
        leader, followers, anyone = (0,), (1, 2), (0, 1, 2)
        self.own_steps = [
            *product([self.store, self.clean_up, self.ask_copies, self.repair], anyone),
            *product([self.check_front, self.check_deletion], leader),
            *product([self.compare, self.fetch, self.ask_leader, self.hear_leader], followers),
        ]
        self.disturbances = [
            *product([self.delete_some, self.delete_all], leader),
            *product([self.expire, self.kill, self.kill_while_storing, self.cut_power], anyone),
            *product([self.park, self.park_but_for_seal, self.put_back, self.change_checkpoint], anyone),
            *product([self.roll_back], anyone),
            *product([self.elect, self.wipe], followers),
        ]

    # ---- what brokers do by themselves

    def settle(self, world, at):
        """The replica and the leader take their steps in turn, until these change nothing."""
        before = None
        while world != before:
            before = world
            for step, place in self.own_steps:
                if place in (0, at):
                    world = step(world, place) or world
            world.check()
        return world

    def store(self, world, at):
        return world.put(at, it.store()) if (it := world.replicas[at]).is_due else None

    def clean_up(self, world, at):
        it = world.replicas[at]
        if it.diverges_at < END:
            return None
        dropped = [each for each in it.files[:-1] if it.start.drops(each[1])]
        world.unlink([each for each in dropped if not it.start.undeleted(range(*each))])
        if it.start.drops(it.files[0][0]):
            it = it.holding(it.files[len(dropped) :])
        return world.put(at, it.checkpointed())

    def ask_copies(self, world, at):
        it = world.replicas[at]
        if not it.start.asks_copies(it.front(is_leader=at == 0)):
            return None
        held = {place: each.stored_from for place, each in enumerate(world.replicas) if each.stored_from < each.end}
        others = tuple(offset for place, offset in held.items() if place != at)
        it = it.take(events.CopiesAnswered(it.stored_from, others, it.end, is_in_store=False))
        return world.put(at, it)._replace(gone=max(world.gone, min(held.values(), default=END)))

    def repair(self, world, at):
        it = world.replicas[at]
        start, end = it.start.offset, it.files[0][0]
        if start < end and any(each.stored_from <= start and end <= each.end for each in world.replicas):
            return world.put(at, it.holding((*segments(start, end), *it.files)))
        return None

    def check_front(self, world, _):
        it, heard = world.leader, tuple(each.heard for each in world.replicas[1:])
        if Limit.INHERITED in self.limits and it.may_inherit and min(heard) >= it.start.offset:
            world = world._replace(deleted=max(world.deleted, it.start.offset))
        it = it.take(events.FollowersFetched(heard))
        return world.put(0, it.reveal(min((each for each in heard if each >= 0), default=END)))

    def check_deletion(self, world, _):
        it, *followers = world.replicas
        if (offset := it.start.deleted_below) <= it.start.shared:
            return None
        checked = events.DeletionChecked(offset, (), tuple(each.heard for each in followers))
        for at, each in enumerate(followers, 1):
            if Limit.UNTOLD in self.limits and each.start.deleted_below < offset <= each.heard:
                world = world.put(at, each._replace(may_forget=True))
        znode = offset if Effect.TELL_ZOOKEEPER in it.effects(checked) else world.znode
        return world.put(0, it.take(checked))._replace(promised=offset, znode=znode)

    def compare(self, world, at):
        it, leader_start = world.replicas[at], world.leader.start.offset
        if not (lacking := it.start.lacking(leader_start)):
            return None
        return world.put(at, it._replace(first=min(it.first, lacking.start)).reveal(leader_start))

    def fetch(self, world, at):
        it, leader = world.replicas[at], world.leader
        if it.diverges_at < END:
            it = it.take(events.Following(unclean_epoch=EPOCH))
            it = it.cut(min(it.diverges_at, it.end)) if it.can_compare else it
            return world.put(at, it._replace(diverges_at=END))
        if it.start.offset < it.end < leader.start.offset and not leader.start.is_inherited:
            world = world.put(0, leader := leader.reveal(it.start.offset))
        if it.end < leader.start.offset:
            if not it.start.overtaken(range(it.first, it.end), leader.start.deleted_below):
                world.unlink(it.files)
            it = it.start_over(leader.start.offset).take(events.StartedOver(leader.start.deleted_below, EPOCH))
        elif it.end < leader.stored_from:
            return None
        else:
            it = it.filled()._replace(heard=it.start.offset)
        return world.put(at, it.take(events.Deleted(leader.start.deleted_below))._replace(may_forget=False))

    def ask_leader(self, world, at):
        it = world.replicas[at]
        return world.put(at, it.take(events.LeaderAsked(it.front()))) if it.start.asks_leader(it.front()) else None

    def hear_leader(self, world, at):
        if (world := self.ask_leader(world, at)) is None:
            return None
        it = world.replicas[at]
        if passed := world.leader.start.passed:
            if Effect.ASK_AGAIN in it.effects(answer := events.LeaderPassed(passed, it.end)):
                return None
            it = it.take(answer)
        return world.put(at, it.take(events.LeaderAnswered(it.front())))

    # ---- orders

    def delete_some(self, world, at):
        return self._delete(world, at, 3)

    def delete_all(self, world, at):
        return self._delete(world, at, END)

    def expire(self, world, at):
        it = world.replicas[at]
        return self._delete(world, at, it.files[1][0]) if it.files[1:] and it.diverges_at == END else None

    def _delete(self, world, at, offset):
        return world.put(at, world.replicas[at].take(events.Deleted(offset)))._replace(
            deleted=max(world.deleted, offset)
        )

    def elect(self, world, at):
        """A replica that lacks records is elected uncleanly, and takes new records at their offsets."""
        it, others = world.replicas[at], [each for place, each in enumerate(world.replicas) if place != at]
        if it.diverges_at < END:
            return None
        is_missed = it.start.recorded < world.znode
        is_untold = Limit.UNTOLD in self.limits and it.start.deleted_below < world.znode and not is_missed
        it = it.take(events.Elected(min(world.znode, it.end) if is_missed else 0, is_rewritten=False))
        if it.may_forget or is_untold:
            world = world._replace(promised=min(world.promised, it.start.deleted_below))
        if (end := it.end) < END:
            others = [each._replace(diverges_at=min(end, each.diverges_at)) for each in others]
            world = World((), *(min(offset, end) for offset in world[1:]))
        replicas = it.filled()._replace(may_forget=False), *others
        return world._replace(replicas=tuple(each._replace(heard=-1) for each in replicas))

    # ---- faults

    def kill(self, world, at):
        return self._restart(world, at, world.replicas[at])

    def kill_while_storing(self, world, at):
        it = world.replicas[at]
        return self._restart(world, at, it.half_stored(events.Cutting(it.diverges_at)))

    def cut_power(self, world, at):
        it = world.replicas[at].shortened(2)
        if it.loaded().start.deleted_below < min(it.stored.deleted_below, it.first):
            raise Broken("deleted files look lost")
        if Limit.POWER_CUT in self.limits and it.end < it.stored.recorded:
            it = it._replace(may_forget=True)
        return self._restart(world, at, it)

    def roll_back(self, world, at):
        """A release that ignores the stored start has cut a longer log, and has fetched the present records."""
        it = world.replicas[at].checkpointed()
        if Limit.STALE in self.limits and it.start.deleted_below < max(it.start.offset, it.first):
            return None
        return self._restart(world, at, it._replace(stored=Stored(END + 1, epoch=EPOCH)))

    def wipe(self, world, at):
        it = world.replicas[at]
        return world.put(at, EMPTY._replace(heard=it.heard, parked=it.parked))

    def park(self, world, at):
        it = world.replicas[at].checkpointed()
        return (
            self._restart(world, at, it.holding(it.files[1:])._replace(parked=it.files[:1])) if it.files[1:] else None
        )

    def park_but_for_seal(self, world, at):
        it = world.replicas[at].checkpointed()
        return self._restart(world, at, it._replace(files=it.files[1:], parked=it.files[:1])) if it.files[1:] else None

    def put_back(self, world, at):
        it = world.replicas[at].checkpointed()
        if not it.parked or it.parked[0][1] > it.files[0][0]:
            return None
        return self._restart(world, at, it.holding((*it.parked, *it.files))._replace(parked=()))

    def change_checkpoint(self, world, at):
        return self._restart(world, at, world.replicas[at].store()._replace(checkpoint=2))

    def _restart(self, world, at, it):
        if Limit.UNSTORED in self.limits and it.stored.deleted_below < it.start.deleted_below:
            it = it._replace(may_forget=True)
        world = world.put(at, it.loaded())
        return world if at else self.elect(world, 0)


# ---- where sequences begin

EMPTY = Replica(files=segments(0, 0))
_BEHIND = Replica(files=segments(0, 2))
_PARKED = Replica(parked=segments(0, 2)).holding(segments(2))


def healthy():
    return [World()]


def purged():
    return [Cluster().delete_some(World(), 0)]


def purged_again():
    """Retention has deleted the first segment everywhere, and the leader has then purged some of the second."""
    trimmed = Replica().take(events.Deleted(2)).holding(segments(2)).checkpointed()
    return [Cluster().delete_some(World((trimmed,) * 3), 0)]


def parked():
    """The first files are gone on every replica."""
    return [World((_PARKED.loaded(),) * 3)]


def lagging():
    """The last copy of the first records is on a follower that ends before its leader starts."""
    return [World((_PARKED.holding(segments(4)).loaded(), EMPTY, _BEHIND))]


def emptied():
    """Two replicas lack their first two segments, and the third is empty and ends before them."""
    shorter, empty = _PARKED.holding(segments(4)).loaded(), Replica().holding(segments(2, 2)).loaded()
    return [World((shorter, shorter, empty))]


def expired():
    """The leader's retention has deleted the segment that its followers lack."""
    follower = _PARKED.loaded()._replace(heard=2)
    return [Cluster().expire(World((Replica(), follower, follower)), 0)]


def started_over():
    """All records are deleted. One follower has missed that, and the other has started over under release 0.6.0."""
    follower = Replica(stored=Stored(END)).holding(segments(END)).loaded()
    return [Cluster().delete_all(World((Replica(), follower, _BEHIND)), 0)]


def upgraded():
    """Every combination of what Kafka or an early release can leave on three brokers."""

    def left(replica, epochs_from, may_inherit=True, deleted=0, gone=0):
        inherited = events.Inherited(range(*replica.files[0]), epochs_from, is_inside_epoch=True)
        return replica.loaded().take(inherited)._replace(may_inherit=may_inherit), deleted, gone

    kinds = [
        left(Replica(), 0),
        left(_PARKED._replace(checkpoint=3), 3, deleted=3),
        left(_PARKED, 2, gone=2),  # it has run without its first segment
        left(_PARKED, 0, may_inherit=False),  # that segment has gone since
        left(_PARKED, 5),  # and so have the leader epochs, which began again
        left(Replica(checkpoint=2), 0),  # the checkpoint is wrong
    ]
    for leader, followers in product(kinds, combinations_with_replacement([*kinds, (EMPTY, 0, 0)], 2)):
        replicas, deleted, gone = zip(leader, *followers, strict=True)
        yield World(replicas, deleted=max(deleted), gone=max(gone))


def explore(beginnings, disturbances, limits=tuple(Limit), *, is_coarse=False):
    """Returns the number of states. Raises `Broken` with a sequence that has the fewest disturbances.

    A coarse search affords more disturbances, because a broker takes either all its steps between two, or none.
    """
    checked_step.cache_clear()
    cluster, origins, waiting = Cluster(limits), {}, deque()
    own_steps = [(cluster.settle, at) for at in range(3)] if is_coarse else cluster.own_steps

    def visit(before, steps):
        for step, at in steps:
            try:
                if (world := step(before, at)) is not None and world not in origins and _mirrored(world) not in origins:
                    world.check()
                    origins[world] = before, step, at
                    waiting.append(world)
            except Broken as error:
                raise Broken("\n".join([str(error), *_sequence(origins, before, step, at)])) from None

    def settle():
        while waiting:
            visit(world := waiting.popleft(), own_steps)
            yield world

    for world in beginnings():
        world.check()
        origins[world] = None
        waiting.append(world)
    reached = list(settle())
    for _ in range(disturbances):
        for world in reached:
            visit(world, cluster.disturbances)
        reached = list(settle())
    return len(origins)


def _mirrored(world):
    (leader, one, other), *rest = world
    return (leader, other, one), *rest


def _sequence(origins, world, step, at):
    earlier = [f"from {world}"] if origins[world] is None else _sequence(origins, *origins[world])
    return [*earlier, f"{step.__name__} on replica {at}"]
