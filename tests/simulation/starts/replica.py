"""One replica of a partition with six records in three segments. Only the product's `step` changes its start."""

from functools import lru_cache
from typing import NamedTuple

from odradek.log.partition.start import events, machine
from odradek.log.partition.start.machine import Effect
from odradek.log.partition.start.value import NEW, Front, Start, Stored

END = 6
EPOCH = 0
"""The model only tells whether a replica knows a leader epoch, so one number serves for all."""


class Broken(AssertionError):
    """An invariant does not hold."""


def segments(start, end=END):
    """Pairs of a base offset and an end offset. There is always one."""
    bases = [start, *(base for base in (2, 4) if start < base < end)]
    return tuple(zip(bases, [*bases[1:], end], strict=True))


@lru_cache(maxsize=None, typed=True)
def checked_step(start, event, latest_epoch):
    after, effects = machine.step(start, event, latest_epoch)
    if not after.deleted_below <= after.recorded <= after.offset:
        raise Broken(f"{event} leaves the offsets out of order: {after}")
    has_fallen = after.deleted_below < start.deleted_below or after.recorded < start.recorded
    if has_fallen and not isinstance(event, events.Cutting):
        raise Broken(f"{event} lowers {start} to {after}")
    return after, frozenset(effects)


class Replica(NamedTuple):
    start: Start = NEW
    stored: Stored = Stored()
    is_due: bool = False
    """A write of the start is scheduled."""
    checkpoint: int = 0
    files: tuple = segments(0)
    first: int = 0
    """The base offset of the first segment, which stands in for lost files if it lies before `files`."""
    parked: tuple = ()
    """An operator has moved these files away."""
    heard: int = -1
    """The log start offset of its last fetch from the present leader."""
    diverges_at: int = END
    """A later leader has given the offsets from here on to other records."""
    may_inherit: bool = False
    may_forget: bool = False
    """These two say that a limit which the manual states applies to the replica."""

    @property
    def end(self):
        return self.files[-1][1]

    @property
    def stored_from(self):
        return max(self.start.recorded, self.files[0][0])

    @property
    def latest_epoch(self):
        return EPOCH if self.stored_from < self.end else None

    @property
    def can_compare(self):
        return self.start.recorded < self.end or self.start.last_epoch(self.end) is not None

    def front(self, is_leader=False):
        return Front(self.stored_from, self.start.offset, self.files[0][0] > self.start.offset, is_leader, 3)

    def effects(self, event):
        return checked_step(self.start, event, self.latest_epoch)[1]

    def take(self, event):
        start, effects = checked_step(self.start, event, self.latest_epoch)
        after = self._replace(start=start, is_due=self.is_due or Effect.STORE_SOON in effects)
        return after.store() if Effect.STORE_NOW in effects else after

    def store(self):
        return self._replace(stored=self.start.to_store, is_due=False)

    def half_stored(self, event=None):
        """Only the first of the two files has been written, for this event or for the earlier ones."""
        wanted = (self if event is None else self.take(event)).start.to_store
        return self._replace(stored=self.stored.towards(wanted))

    def holding(self, files):
        return self._replace(files=files, first=files[0][0])

    def reveal(self, offset):
        return self.take(events.Found(max(offset, self.first)))

    def cut(self, offset):
        if offset <= self.files[0][0]:
            return self.start_over(offset)
        after = self.take(events.Cutting(offset)).take(events.Placed(min(offset, self.start.offset)))
        files = after.shortened(offset).files
        after_gap = segments(offset, offset) if files[-1][1] < offset else ()
        return after._replace(files=(*files, *after_gap)).checkpointed()

    def start_over(self, offset):
        after = self.take(events.Cutting(offset)).take(events.Placed(offset))
        return after.holding(segments(offset, offset)).checkpointed()

    def shortened(self, offset):
        """The first file stays, even if it becomes empty."""
        (first, _), *_ = self.files
        files = tuple((base, min(end, offset)) for base, end in self.files if base < offset)
        return self._replace(files=files or segments(first, first))

    def filled(self):
        return self._replace(files=(*self.files[:-1], *segments(self.files[-1][0])))

    def checkpointed(self):
        return self.store()._replace(checkpoint=self.start.offset if self.start.offset > self.first else 0)

    def loaded(self):
        """A log that ends before its checkpoint is set aside."""
        found = self.holding(segments(self.checkpoint, self.checkpoint)) if self.end < self.checkpoint else self
        begins = max(found.checkpoint, found.first)
        fresh = found._replace(start=NEW, is_due=False, may_inherit=False)
        return fresh.take(events.Loaded(found.stored, begins, found.end, is_rewritten=False))
