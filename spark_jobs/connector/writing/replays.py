"""Decides, from what a batch has committed before, which of its tasks' transactions are still to be committed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from odradek.reporting.plurals import counted
from odradek.spark_jobs.connector.writing.markers import Marker
from odradek.spark_jobs.connector.writing.tally import Tally, total

NUMBER_CURE = (
    "Spark does not tell a write in foreachBatch its batch under Spark Connect or in another thread: there, set "
    "odradek.batch.id to the batch id and odradek.write.id to a name that is unique to the write and the checkpoint"
)
OWN_ID_CURE = "give this write its own odradek.write.id"
_CURE = "rerun the query with the same options and plan as in its last run"


class ReplayError(Exception):
    """A write has the name and batch of an earlier one, but is no replay of it. Nothing of it is committed."""


@dataclass(frozen=True, slots=True)
class Place:
    """Which task of which batch this is."""

    write: str
    batch: int
    task: int
    is_ambiguous: bool = False
    """A write through Spark Connect without `odradek.batch.id`: it may be a repeated job or the next micro-batch."""
    is_beside_stream: bool = False
    """The same doubt about a write from a thread without a batch number, while a stream is active."""
    is_sink: bool = False
    """A stream's own sink, which is the only write of its batch."""
    run: str | None = None
    """Tells a query's restarts apart."""
    is_in_function: bool = False
    """A write in `foreachBatch` whose `run` is the query's, within which Spark never repeats a batch."""

    @property
    def transactional_id(self) -> str:
        """The task's transactional id, which is the same for all attempts and also names its consumer group."""
        return f"{self.write}-{self.task}"

    @property
    def batch_name(self) -> str:
        return f"batch {self.batch} ({self.write})"


@dataclass(frozen=True, slots=True)
class Prepared:
    """What a task hands to the driver."""

    place: Place
    producer_id: int = -1
    producer_epoch: int = -1
    sent: tuple[str, ...] = ()
    """The topics in its open transaction, if it has one."""
    rows: Mapping[str, Tally] = field(default_factory=dict)
    """All that Spark has given it, by topic."""
    committed: Sequence[Marker] = ()
    """The markers of this batch. The task has sent nothing to the topics that they cover."""

    def rows_under(self, marker: Marker) -> Tally:
        return total(each for topic, each in self.rows.items() if marker.covers(topic))


def to_commit(
    tasks: Sequence[Prepared], surplus: Sequence[Marker], plan: Marker | None, *, content: bool
) -> list[Prepared]:
    """The tasks whose transactions hold exactly the rows that the topics lack. Raises ReplayError if no set does.

    `surplus` has this batch's markers of tasks that only an earlier run had, and `plan` is the driver's last marker.
    Without `content`, equal counts prove a replay, unless something points to another write.
    """
    place, sending = tasks[0].place, [each for each in tasks if each.sent]
    markers = [*(marker for each in tasks for marker in each.committed), *surplus]
    if not markers:
        return sending
    content = content or place.is_beside_stream
    given, committed = given_to(tasks), total(each.rows for each in markers)
    if given.matches(committed, content=content):
        return []
    is_planned = plan is not None and plan.batch == place.batch and plan.rows.records > 0  # as of release 0.12
    planned = plan.rows if plan is not None and is_planned else given
    if not given.matches(planned, content=content):
        raise _other_rows(place, given, planned, markers)
    if given.records <= committed.records:
        raise _other_rows(place, given, committed, markers)
    is_cut_alike = not surplus and (content or plan is None or plan.tasks == len(tasks))
    matches = (task.rows_under(each).matches(each.rows, content=content) for task in tasks for each in task.committed)
    if is_cut_alike and all(matches):
        return sending
    if (missing := _for_other_topics(tasks, markers, content)) is not None:
        return missing
    raise _partly_committed(place, given, committed)


def given_to(tasks: Sequence[Prepared]) -> Tally:
    """The tally of the whole batch."""
    return total(each for task in tasks for each in task.rows.values())


def _for_other_topics(tasks: Sequence[Prepared], markers: Sequence[Marker], content: bool) -> list[Prepared] | None:
    """Return the tasks for the topics that have no rows yet, such as recreated ones.

    Returns None unless the other topics have all their rows, and those tasks have sent nothing to them.
    """
    complete = {each.topic for each in markers}
    for topic in complete:
        own = [each for each in markers if each.covers(topic)]
        given = total(task.rows_under(own[0]) for task in tasks)
        if not given.matches(total(each.rows for each in own), content=content):
            return None
    wanted = [each for each in tasks if not complete.issuperset(each.sent)]
    return wanted if all(complete.isdisjoint(each.sent) for each in wanted) else None


def may_be_new(place: Place) -> ReplayError:
    """Return the error for a write that does not know its batch, and whose rows may be new ones."""
    job = ". To repeat a batch job outside foreachBatch, set odradek.batch.id to 0" if place.is_ambiguous else ""
    return ReplayError(f"{place.batch_name} was already committed, and these rows may be new ones. {NUMBER_CURE}{job}")


def _other_rows(place: Place, given: Tally, before: Tally, markers: Sequence[Marker]) -> ReplayError:
    if place.is_ambiguous or place.is_beside_stream:
        return may_be_new(place)
    cure = f"If these are new rows, {OWN_ID_CURE}; otherwise {_CURE}"
    if given.records != before.records:
        return ReplayError(
            f"{place.batch_name} was committed with {counted(before.records, 'record')} but replayed with "
            f"{given.records}. {cure}"
        )
    # Anywhere else, these may be the rows of another job, which `count` would drop.
    if place.is_sink and all(each.topic_option for each in markers):
        cure = (
            "If its rows differ from run to run (uuid(), rand()), set odradek.replay.check=count to compare only "
            f"the row count; otherwise {_CURE}"
        )
    else:
        cure += ". For rows that differ from run to run (uuid(), rand()), see 'Effectively once' in the manual"
    return ReplayError(f"{place.batch_name} was committed and is replayed with different rows. {cure}")


def _partly_committed(place: Place, given: Tally, committed: Tally) -> ReplayError:
    if place.is_ambiguous or place.is_beside_stream:
        return may_be_new(place)
    return ReplayError(
        f"{place.batch_name} is partly committed ({committed.records} of {given.records} records), and its tasks now "
        "have other rows, as after orderBy or on another number of cores, so the missing ones cannot be found. Set "
        "odradek.write.id to a new name and keep it: the whole batch is then written, which repeats "
        f"{counted(committed.records, 'record')}. If only the cores or a setting have changed, a run with the earlier "
        "ones repeats none"
    )
