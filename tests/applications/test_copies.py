"""Stateful stream processors continue on each kind of copy, with state that they recover from their changelogs."""

import contextlib

import pytest

from odradek.client.groups.view import view
from tests.applications.job import Job
from tests.applications.packages import python_program
from tests.applications.records import PARTITIONS, running_totals, without_repeats
from tests.support import commands
from tests.support.backups import backup
from tests.support.moves import Move
from tests.support.polling import eventually

pytestmark = pytest.mark.timeout(900)

ORDERS = 60
"""On each cluster."""
GAP = ("--gap", "1000000")
CHANGELOG = "totals-accounts-changelog"
"""Of Faust's table."""


class Totals:
    """An application that runs on one cluster after the other, each time without local state."""

    def __init__(self, command, directory, is_faust):
        self._command, self._directory, self._is_faust = command, directory, is_faust
        self._written = 0

    def continue_on(self, cluster):
        """Process further orders, stop, and check the totals of all orders so far."""
        (directory := self._directory / f"from-{self._written}").mkdir()
        with contextlib.ExitStack() as cleanup:
            job = Job(cluster, directory, cleanup)
            job.start("application", [*self._command, cluster.bootstrap])
            results = job.results("results")
            if self._is_faust:  # Faust can drop a record that it fetches while its recovery ends
                job.wait(lambda: "Worker ready" in (directory / "application.log").read_text(), "the recovery")
            job.orders().write(range(self._written + 1, self._written + ORDERS + 1))
            self._written += ORDERS
            job.wait(lambda: results.count() >= self._written, f"{self._written} totals")
            job.stop()
            found = results.by_key()
        assert (without_repeats(found) if self._is_faust else found) == running_totals(self._written)
        with cluster.client() as client:
            eventually(lambda: not view(client, "totals").members, "the application has left its group")


def fail_over(standby, *options):
    done = commands.run("migrate", "-b", standby.bootstrap, "--finish", "--without-source", *options)
    assert done.code == 0, done


@pytest.mark.parametrize(("package", "program"), [("quixstreams", "quix_totals.py"), ("faust", "faust_totals.py")])
def test_the_totals_survive_a_move_a_switch_a_failover_and_a_restore(make_cluster, tmp_path, package, program):
    totals = Totals(python_program(package, program), tmp_path, is_faust=package == "faust")
    kafka, main = make_cluster(["kafka"]), make_cluster(["odradek"])
    for name in ("orders", "results"):
        kafka.create_topic(name, [[0] for _ in PARTITIONS])
    totals.continue_on(kafka)

    Move(kafka, main).ok("--finish")
    kafka.kill()
    totals.continue_on(main)

    Move(main, second := make_cluster(["odradek"])).ok("--finish", "--close-source")
    totals.continue_on(second)

    Move(second, main).ok("--once")
    second.kill()
    if package == "faust":  # by default, its recovery waits for a record at a changelog's last offset
        fail_over(main, "--topic", CHANGELOG)
    fail_over(main, *GAP)
    totals.continue_on(main)

    backup(main.bootstrap, "create", tmp_path / "backup")
    main.kill()
    restored = make_cluster(["odradek"])
    for options in (("--exclude", CHANGELOG, *GAP), ("--topic", CHANGELOG)) if package == "faust" else [()]:
        backup(restored.bootstrap, "restore", tmp_path / "backup", *options)
    totals.continue_on(restored)
