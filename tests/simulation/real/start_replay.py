"""Replays the events of each log's start, to show that nothing else writes it, and checks its invariants."""

from odradek.log.files.names import DirectoryKind, parse_dir_name
from odradek.log.partition.start import events
from odradek.log.partition.start.machine import step
from odradek.log.partition.start.owner import StartOwner
from odradek.log.partition.start.value import NEW
from tests.simulation.invariants import Invariant, InvariantBroken


class StartReplay:
    def __init__(self, runtime):
        self._runtime = runtime
        self._take = StartOwner.take
        self._replayed = {}
        """For the owner of each log's start, the value that its events alone have led to."""

    def install(self, patch):
        patch(StartOwner, "take", lambda owner, event: self._noted(owner, event))

    def check_all(self):
        for owner in self._replayed:
            self._check(owner)

    def _noted(self, owner, event):
        before = NEW if isinstance(event, events.Loaded) else self._replayed[owner]
        self._replayed[owner] = step(before, event, owner._epochs.latest_epoch).start
        effects, local = self._take(owner, event), owner._local
        try:
            self._check(owner)
            is_deleting = parse_dir_name(local.name)[1] is DirectoryKind.DELETE  # the end of those is never loaded
            if owner.value.offset > local.log_end_offset and not is_deleting:
                raise InvariantBroken(Invariant.OWNED_START, f"{local.directory} starts beyond its end after {event}")
        except InvariantBroken as error:
            self._runtime.fail(error)
        return effects

    def _check(self, owner):
        start, replayed, directory = owner.value, self._replayed[owner], owner._local.directory
        if start != replayed or not 0 <= start.deleted_below <= start.recorded <= start.offset:
            raise InvariantBroken(Invariant.OWNED_START, f"{directory} has {start}; its events give {replayed}")
