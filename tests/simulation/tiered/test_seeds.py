"""A few seeds of tiered storage. They run by their command, in which a seed gives the same run each time."""

import re

from tests.simulation import commands


def simulate(*arguments):
    return commands.simulate("tests.simulation.tiered", *arguments)


def test_a_seed_passes():
    assert simulate("10").startswith("1 of 1 seeds pass")


def test_seeds_pass_and_reach_the_store_and_its_faults():
    summary = simulate("0", "10")
    assert summary.startswith("10 of 10 seeds pass")
    for what in ("segments", "remote reads", "objects deleted", "response lost", "late", "outages", "deposed writers"):
        assert re.search(f", {what}: [1-9]", summary), (what, summary)


def test_recoveries_pass_and_reach_the_commands():
    summary = simulate("0", "12", "--recoveries")
    assert summary.startswith("12 of 12 seeds pass")
    for what in ("ZooKeeper earlier", "files lost", "manifest earlier", "accept commands", "rebuild commands"):
        assert re.search(f", {what}: [1-9]", summary), (what, summary)


def test_a_manifest_that_has_gone_back_does_not_end_a_log_without_checkpoints():
    trace = simulate("917020", "1", "--recoveries", "--trace")
    assert "files ['without checkpoints'], manifest earlier" in trace
    assert "1 of 1 seeds pass" in trace


def test_the_operator_gives_up_the_missing_logs_of_both_replicas():
    trace = simulate("19", "1", "--recoveries", "--trace")
    assert "files ['lost', 'lost']" in trace
    assert "1 of 1 seeds pass" in trace


def test_a_seed_gives_the_same_trace():
    trace = simulate("3", "--trace")
    assert "uploaded offsets" in trace
    assert simulate("3", "--trace") == trace
