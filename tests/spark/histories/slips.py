"""Runs of the job with an operator's slips. Each ends in a run that succeeds, after any stop that says what to do."""

from tests.spark.table_driver import MOMENTS
from tests.spark.tables import erase_history, way_back


def run_with(slip, job, kind, path, command, wrong_commands, chance):
    """Catch up. `wrong_commands` are those that contradict the table's contract."""
    if slip == "overlap":
        first = job.interrupted(chance.choice(MOMENTS), command, *command)
        assert first.exit_code == 0 or "another job writes to it" in first.stderr, first.stderr
        return
    if slip == "options" and wrong_commands:
        error = job.fail(*chance.choice(wrong_commands))
        assert "run the command" in error.lower(), error
    back = way_back(job, kind, path) if "rollback" in (slip or "") else None
    job.run(*command)
    if back is not None:
        job.sql(back)
        if slip == "expired rollback":
            erase_history(job, kind, path)
        if (outcome := job.attempt(*command)).exit_code:
            assert slip == "expired rollback", outcome.stderr
            assert "add --resume-from rows" in outcome.stderr, outcome.stderr
            job.run(*command, "--resume-from", "rows")
