"""Seeded runs of whole brokers: what clients were promised holds, whatever happens to processes, disks and network.

They are run by their command, in which a seed gives the same run each time. Repeat a failing seed by hand
without `--keep-going` to shrink it.
"""

from __future__ import annotations

import re
import subprocess
import sys

from odradek.network.protocol.api import ApiKey
from tests.simulation.real.run import Plan, run


def simulate(*arguments: str) -> str:
    command = [sys.executable, "-m", "tests.simulation", "--keep-going", *arguments]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def acknowledged(lines: list[str]) -> int:
    """Records of all seeds: with many faults there are few of one seed."""
    return sum(int(line.split()[2]) for line in lines)


def test_three_brokers_keep_what_they_acknowledged() -> None:
    lines = simulate("0", "4").splitlines()
    assert len(lines) == 4
    assert acknowledged(lines) > 400, lines


def test_one_broker_that_syncs_every_record_survives_the_loss_of_power() -> None:
    lines = simulate("0", "4", "--brokers", "1").splitlines()
    assert len(lines) == 4
    assert acknowledged(lines) > 200, lines


def test_short_requests_run_inline_and_the_others_on_the_handler_pool() -> None:
    outcome = run(0, Plan(duration_ms=6_000, faults=frozenset()))
    assert outcome.problem is None
    assert {ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.METADATA, ApiKey.OFFSET_COMMIT} <= set(outcome.inline_requests)
    assert {ApiKey.PRODUCE, ApiKey.LEADER_AND_ISR} <= set(outcome.queued_requests)
    assert ApiKey.LEADER_AND_ISR not in outcome.inline_requests
    # Whether two requests meet in a turn depends on the seed, and changes with the code.
    ungrouped = {ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.OFFSET_COMMIT} - set(outcome.grouped_requests)
    for seed in range(1, 10):
        if ungrouped:
            ungrouped -= set(run(seed, Plan(duration_ms=6_000, faults=frozenset())).grouped_requests)
    assert not ungrouped


def test_five_brokers_keep_what_they_acknowledged() -> None:
    assert acknowledged(simulate("7100110", "--brokers", "5").splitlines()) > 0


def test_share_groups_get_every_record_until_it_is_finished() -> None:
    lines = simulate("0", "2", "--shares").splitlines()
    assert len(lines) == 2
    for what in ("accept", "release", "reject", "renew", "redelivered", "dead letters", "pruned"):
        assert any(re.search(f", {what}: [1-9]", line) for line in lines), (what, lines)


def test_a_seed_gives_the_same_trace_to_the_byte() -> None:
    one, two = simulate("5", "--trace"), simulate("5", "--trace")
    assert "acknowledges" in one
    assert one == two
