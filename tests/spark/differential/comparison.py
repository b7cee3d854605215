"""Compares the two runs of a scenario. The accepted differences are those in docs/spark-connector.md."""

from typing import NamedTuple

from tests.spark.differential.runs import run
from tests.spark.differential.scenarios import generate

SAME = "same"


class Result(NamedTuple):
    """`verdict` is SAME, the name of a documented difference, or None."""

    seed: int
    verdict: str | None
    rows: int
    errors: int
    report: str


DOCUMENTED = {}


def compare(spark, cluster, seed):
    scenario = generate(seed)
    theirs = run(spark, cluster, scenario, ["kafka"] * len(scenario.steps))
    ours = run(spark, cluster, scenario, [step.format for step in scenario.steps])
    errors = 0
    for number, (their, our) in enumerate(zip(theirs, ours, strict=True)):
        # The connector fails after it has written a batch to the checkpoint and we before, so later batches differ.
        same_rows = their.rows == our.rows if errors else their.batches == our.batches
        if not same_rows or (their.error is None) != (our.error is None):
            found = (name for name, applies in DOCUMENTED.items() if applies(scenario, number, their, our))
            return Result(seed, next(found, None), len(our.rows), errors, _report(scenario, number, theirs, ours))
        errors += our.error is not None
    return Result(seed, SAME, len(ours[-1].rows), errors, "")


def _report(scenario, last, theirs, ours):
    lines = [f"seed {scenario.seed} differs at step {last}; stream {scenario.streaming}: {scenario.options}"]
    for step, their, our in list(zip(scenario.steps, theirs, ours, strict=True))[: last + 1]:
        lines.append(f"  {_changes(step.changes)}")
        lines.append(f"  {step.format} {step.trigger} {step.options} {step.crash} {_changes(step.after_first_batch)}")
        for name, outcome in (("kafka", their), ("odradek", our)):
            batches = [" ".join("{}{}:{}".format(*row) for row in rows) for rows in outcome.batches]
            lines.append(f"    {name}: {batches} {outcome.error or ''}")
    return "\n".join(lines)


def _changes(changes):
    return "; ".join(f"{each.kind} {each.topic}{each.partition} {each.number}" for each in changes)
