"""Replays the events of each log's start, to show that nothing else writes it, and checks its invariants."""

from odradek.log.partition.start import events, owner
from odradek.log.partition.start.machine import step
from odradek.log.partition.start.value import NEW
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.substitutes import product_modules


class StartReplay:
    def __init__(self, runtime):
        self._runtime = runtime
        self._take = owner.take
        self._replayed = {}
        """For each log, the value that its events alone have led to."""

    def install(self, patch):
        for module in product_modules():
            if getattr(module, "take", None) is self._take:
                patch(module, "take", self._noted)

    def check_all(self):
        for log in self._replayed:
            self._check(log)

    def _noted(self, log, event):
        is_first = isinstance(event, events.Loaded)
        self._replayed[log] = step(NEW if is_first else self._replayed[log], event, log.latest_epoch).start
        effects = self._take(log, event)
        try:
            self._check(log)
            if log.start.offset > log.log_end_offset and not log.is_deleting:  # the end of those is never loaded
                raise InvariantBroken(Invariant.OWNED_START, f"{log!r} starts beyond its end after {event}")
        except InvariantBroken as error:
            self._runtime.fail(error)
        return effects

    def _check(self, log):
        start, replayed = log.start, self._replayed[log]
        if start != replayed or not 0 <= start.deleted_below <= start.recorded <= start.offset:
            raise InvariantBroken(Invariant.OWNED_START, f"{log.directory} has {start}; its events give {replayed}")
