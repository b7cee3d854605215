"""How events change the start of a log. `step` is pure, and `value.py` has its terms and invariants."""

from __future__ import annotations

from collections.abc import Callable
from enum import Flag, auto
from typing import Any, NamedTuple

from odradek.log.partition.start import events
from odradek.log.partition.start.value import Start, Stored


class Effect(Flag):
    """What has to follow a step. `LogOffsets.change_start` does the first group, and its caller the second."""

    NONE = 0

    TRIM = auto()
    """The log start offset has risen, so the leader epochs and producer states below it go."""
    REVEAL = auto()
    """Hidden records are served again."""
    STORE_SOON = auto()
    """The files no longer say what the value does."""
    STORE_NOW = auto()
    """The start must be on the disk before anything else happens to the log."""

    WARN_OF_LOSS = auto()
    TELL_ZOOKEEPER = auto()
    ASK_AGAIN = auto()


class Step(NamedTuple):
    start: Start
    effects: Effect = Effect.NONE

    def also(self, effect: Effect) -> Step:
        return Step(self.start, self.effects | effect)


def step(start: Start, event: events.Event, latest_epoch: int | None = None) -> Step:
    """Apply an event to a log's start, and return the new start with the effects that must follow.

    A recorded start that moves takes the log's latest leader epoch, if there is one.
    """
    after, effects = RULES[type(event)](start, event)
    if isinstance(event, events.Loaded):
        return Step(after, effects)
    if after.recorded != start.recorded and latest_epoch is not None:
        after = after._replace(epoch=latest_epoch)
    return Step(after, effects if after.to_store == start.to_store else effects | Effect.STORE_SOON)


def _pass(start: Start, offset: int) -> Step:
    after = start._replace(recorded=max(start.recorded, offset), offset=max(start.offset, offset))
    return Step(after, Effect.TRIM if offset > start.offset else Effect.NONE)


def _delete(start: Start, offset: int) -> Step:
    return _pass(start._replace(deleted_below=max(start.deleted_below, offset)), offset)


def _forget_from(start: Start, offset: int) -> Start:
    return start._replace(deleted_below=min(start.deleted_below, offset), recorded=min(start.recorded, offset))


# ---- opening a log


def _load(_: Start, loaded: events.Loaded) -> Step:
    """Derive the start from what the log's directory holds.

    A start beyond the end explains why the log begins where it does, but deletes nothing that the log would serve.

    A power cut may have taken the end of a purged log. However, the files look the same if a release that ignores the
    start has cut the log, and has then fetched records that nobody deleted.
    """
    stored, front, epoch = loaded.stored
    kept = stored if stored <= loaded.end else min(loaded.stored.deleted_below, loaded.begins, loaded.end)
    recorded = max(loaded.vouched, 0 if loaded.is_rewritten else kept)
    offset = max(loaded.begins, recorded)
    deleted_below = Stored(recorded, front).deleted_below
    missing_below = front.stop if front and recorded < front.stop else 0
    has_local_front = loaded.local_front > offset
    start = Start(deleted_below, recorded, offset, missing_below, has_local_front=has_local_front, epoch=epoch)
    # A higher start on the disk would delete the records that take its offsets.
    return Step(start, Effect.STORE_NOW if recorded < stored else Effect.NONE)


def _inherit(start: Start, left: events.Inherited) -> Step:
    """Decide whether a start that other software has left is a deletion, passes missing files, or is unexplained.

    Files that were lost since the last run, and a changed checkpoint, move the start without the leader epochs.

    Only a start inside a segment shows a deletion, since the files before another may have been missing in that run. A
    run that was killed soon after a deletion has cut the epochs, but not checkpointed the start. Such a cut lies in the
    first segment and inside an epoch, whereas an epoch file that was lost begins again at any later batch.
    """
    if left.epochs_from is not None and left.epochs_from < left.first_segment.start:
        return Step(start)  # files have gone that no deletion explains
    start, first, cut = start._replace(inherited=start.offset), left.first_segment.start, left.epochs_from or 0
    if cut == start.offset > first:
        return _delete(start, cut)
    if cut == first or (cut in left.first_segment and left.is_inside_epoch):
        return _pass(start, first)
    return Step(start)


def _move(start: Start, moved: events.Moved) -> Step:
    """Take over the source's start after a move, except the three offsets, which the copy has followed by itself."""
    return Step(moved.source._replace(deleted_below=start.deleted_below, recorded=start.recorded, offset=start.offset))


# ---- any replica


def _find(start: Start, found: events.Found) -> Step:
    lacking = start.lacking(found.offset)
    return Step(start._replace(offset=lacking.start), Effect.REVEAL) if lacking else Step(start)


def _cut(start: Start, cut: events.Cutting) -> Step:
    return Step(_forget_from(start, cut.offset), Effect.STORE_NOW if cut.offset < start.recorded else Effect.NONE)


def _place(start: Start, placed: events.Placed) -> Step:
    return Step(_forget_from(start, placed.offset)._replace(offset=placed.offset))


def _hear_copies(start: Start, heard: events.CopiesAnswered) -> Step:
    gone_below = heard.gone_below
    if gone_below <= start.recorded or heard.is_in_store:
        return Step(start._replace(has_local_front=start.has_local_front and heard.high_watermark < heard.stored_from))
    return _pass(start, gone_below).also(Effect.WARN_OF_LOSS if gone_below > start.inherited else Effect.NONE)


# ---- a leader


def _elect(start: Start, elected: events.Elected) -> Step:
    if elected.offset <= start.deleted_below or elected.is_rewritten:
        return Step(start._replace(shared=start.deleted_below))
    return _delete(start._replace(shared=elected.offset), elected.offset).also(Effect.STORE_NOW)


def _hear_followers(start: Start, followers: events.FollowersFetched) -> Step:
    """Count an inherited start as a deletion once no follower starts earlier.

    That one follower starts there too shows nothing, since it may have copied this log.
    """
    is_confirmed = start.is_inherited and min(followers.starts, default=-1) == start.offset
    return _delete(start, start.offset) if is_confirmed else Step(start)


def _check_deletion(start: Start, checked: events.DeletionChecked) -> Step:
    shared = start._replace(shared=checked.offset)
    if any(each < checked.offset for each in checked.absent):
        return Step(shared, Effect.TELL_ZOOKEEPER)
    # A live ISR member gets the deletion with its next fetch, or is absent at a later check.
    return Step(start if any(each < checked.offset for each in checked.following) else shared)


# ---- a follower


def _follow(start: Start, following: events.Following) -> Step:
    """After an unclean election, give epoch 0 to a recorded start that has no epoch.

    Release 0.6.0 stored no epoch when a follower started over. Epoch 0 is the only one that cannot be too late.

    Without an unclean election there is nothing to find, and the guess could bring deleted records back.
    """
    must_guess = start.recorded > 0 and start.epoch < 0 <= following.unclean_epoch
    return Step(start._replace(epoch=0) if must_guess else start)


def _start_over(start: Start, started: events.StartedOver) -> Step:
    """Take the leader's deletion after the follower has emptied its log.

    The start is stored at once, or the missing files would look like a loss after a kill.
    """
    return _delete(start._replace(epoch=started.leader_epoch), started.deleted_below).also(Effect.STORE_NOW)


def _ask_leader(start: Start, asked: events.LeaderAsked) -> Step:
    """Note the offset below which a follower misses files, as it asks its leader about them.

    The question is stored, since the files may return before there is an answer.
    """
    if not start.misses_files(asked.front):
        return Step(start)
    return Step(start._replace(missing_below=max(start.missing_below, asked.front.stored_from)), Effect.STORE_NOW)


def _follow_leader(start: Start, passed: events.LeaderPassed) -> Step:
    if start.deleted_below < passed.offsets.start or passed.high_watermark < passed.offsets.stop:
        return Step(start, Effect.ASK_AGAIN)  # a fetch has yet to tell what was deleted, or committed
    return _pass(start, passed.offsets.stop)


def _end_question(start: Start, answered: events.LeaderAnswered) -> Step:
    return Step(start if start.misses_files(answered.front) else start._replace(missing_below=0))


RULES: dict[type[events.Event], Callable[[Start, Any], Step]] = {
    events.Loaded: _load,
    events.Inherited: _inherit,
    events.Moved: _move,
    events.Deleted: lambda start, deleted: _delete(start, deleted.offset),
    events.Passed: lambda start, passed: _pass(start, passed.offset),
    events.Found: _find,
    events.Cutting: _cut,
    events.Placed: _place,
    events.CopiesAnswered: _hear_copies,
    events.Elected: _elect,
    events.FollowersFetched: _hear_followers,
    events.DeletionChecked: _check_deletion,
    events.Following: _follow,
    events.StartedOver: _start_over,
    events.LeaderAsked: _ask_leader,
    events.LeaderPassed: _follow_leader,
    events.LeaderAnswered: _end_question,
}
