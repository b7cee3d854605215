"""Compares the two runs of a scenario. The accepted differences are those in docs/spark/connector.md."""

from typing import NamedTuple

from tests.spark.differential.runs import run
from tests.spark.differential.scenarios import Scenario, generate

SAME = "same"
EDGES = ("earliest", "latest")


class Result(NamedTuple):
    """`verdict` is SAME, the name of a documented difference, or None."""

    seed: int
    verdict: str | None
    rows: int
    errors: int
    report: str


class Difference(NamedTuple):
    """The outcomes of all steps, and the number of the first step at which they differ."""

    scenario: Scenario
    number: int
    theirs: list
    ours: list

    @property
    def their_error(self):
        return self.theirs[self.number].error or ""

    @property
    def our_error(self):
        return self.ours[self.number].error or ""

    @property
    def steps(self):
        return self.scenario.steps[: self.number + 1]

    @property
    def changes(self):
        return [change for step in self.steps for change in step.changes + step.after_first_batch]

    def nothing_is_missed(self):
        """In the end we have read every row that the connector has, except of topics that were deleted meanwhile."""
        changes = [change for step in self.scenario.steps for change in step.changes + step.after_first_batch]
        doomed = {change.topic for change in changes if change.kind in ("delete", "trim")}
        lacking = set(self.theirs[-1].rows) - set(self.ours[-1].rows)
        return all(row[0] in doomed for row in lacking) and len(set(self.ours[-1].rows)) == len(self.ours[-1].rows)


def _deleted_topic(found):
    """With failOnDataLoss=false the connector fails and we continue; where nothing is left it waits and we report."""
    if not found.scenario.streaming or not any(change.kind == "delete" for change in found.changes):
        return False
    connector_fails = any(text in found.their_error for text in ("UnknownTopicOrPartition", "AvailableNow", "Timeout"))
    we_report = any(text in found.our_error for text in ("is gone", "was deleted before"))
    return (
        bool((connector_fails and not found.our_error) or (we_report and not found.their_error))
        and found.nothing_is_missed()
    )


def _recreated_topic(found):
    """We report the loss, or read the new topic from its start."""
    kinds = [(change.kind, change.topic) for change in found.changes]
    is_recreated = any(kind == "delete" and ("create", topic) in kinds[at:] for at, (kind, topic) in enumerate(kinds))
    is_tracked = found.scenario.streaming and "odradek.track.topic.ids" not in found.scenario.options
    is_expected = not found.our_error or "was deleted" in found.our_error
    return is_recreated and is_tracked and is_expected and found.nothing_is_missed()


def _start_not_stored(found):
    """A run ended before batch 0 was in the checkpoint, or the format changed before batch 0 was committed."""
    return any(
        not ours.has_batch_0 or (not ours.has_commit and step.format != following.format)
        for step, following, ours in zip(found.steps, found.steps[1:], found.ours, strict=False)
    )


def _available_now_with_a_minimum(found):
    """The connector leaves a rest below minOffsetsPerTrigger for the next run."""
    step = found.steps[-1]
    is_combined = step.trigger == "availableNow" and "minOffsetsPerTrigger" in step.options
    rows = set(found.ours[found.number].rows), set(found.theirs[found.number].rows)
    return is_combined and not found.their_error and rows[0] >= rows[1] and found.nothing_is_missed()


def _missing_assigned_partition(found):
    """The connector leaves it out without a word."""
    return "assign" in found.scenario.options and "has no partition" in found.our_error


def _start_beyond_the_end(found):
    """The connector fails too, unless it splits ranges: then it leaves the partition out."""
    is_split = not {"minPartitions", "maxRecordsPerPartition"}.isdisjoint(found.scenario.options)
    return is_split and "is after its ending offset" in found.our_error


def _closed_consumer(found):
    """A failure of the connector's own, in tasks that skip deleted records."""
    is_closed = "This consumer has already been closed" in found.their_error
    return is_closed and not found.our_error and found.nothing_is_missed()


def _limit_in_an_open_transaction(found):
    """We stop at the transaction or wait for it, where the connector fails or takes it for the partition's end."""
    options = found.scenario.options
    has_limit = any(name.startswith(("starting", "ending")) and options[name] not in EDGES for name in options)
    is_open = any(change.kind == "open" for change in found.changes)
    return has_limit and is_open and options["kafka.isolation.level"] == "read_committed" and not found.our_error


DOCUMENTED = {
    "the connector uses a closed consumer": _closed_consumer,
    "an assigned partition does not exist": _missing_assigned_partition,
    "a batch read starts beyond the end": _start_beyond_the_end,
    "a topic is deleted": _deleted_topic,
    "a topic is recreated": _recreated_topic,
    "availableNow with minOffsetsPerTrigger": _available_now_with_a_minimum,
    "the start is not in the checkpoint": _start_not_stored,
    "a start or end lies inside an open transaction": _limit_in_an_open_transaction,
}


def compare(spark, cluster, seed):
    scenario = generate(seed)
    theirs = run(spark, cluster, scenario, ["kafka"] * len(scenario.steps))
    ours = run(spark, cluster, scenario, [step.format for step in scenario.steps])
    errors = 0
    for number, (their, our) in enumerate(zip(theirs, ours, strict=True)):
        # The connector fails after it has written a batch to the checkpoint and we before, so later batches differ.
        same_rows = their.rows == our.rows if errors else their.batches == our.batches
        if not same_rows or (their.error is None) != (our.error is None):
            found = Difference(scenario, number, theirs, ours)
            verdict = next((name for name, applies in DOCUMENTED.items() if applies(found)), None)
            return Result(seed, verdict, len(our.rows), errors, _report(found))
        errors += our.error is not None
    return Result(seed, SAME, len(ours[-1].rows), errors, "")


def _report(found):
    scenario = found.scenario
    lines = [f"seed {scenario.seed} differs at step {found.number}; stream {scenario.streaming}: {scenario.options}"]
    for step, their, our in zip(scenario.steps, found.theirs, found.ours, strict=True):
        lines.append(f"  {_changes(step.changes)}")
        query = f"{step.trigger} {step.options} {step.crash}" if scenario.streaming else f"where {step.condition}"
        lines.append(f"  {step.format} {query} {_changes(step.after_first_batch)}")
        for name, outcome in (("kafka", their), ("odradek", our)):
            batches = [" ".join("{}{}:{}".format(*row) for row in rows) for rows in outcome.batches]
            lines.append(f"    {name}: {batches} {outcome.error or ''}")
    return "\n".join(lines)


def _changes(changes):
    return "; ".join(f"{each.kind} {each.topic}{each.partition} {each.number}" for each in changes)
