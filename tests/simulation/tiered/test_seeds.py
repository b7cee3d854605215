"""A few seeds of tiered storage. They run by their command, in which a seed gives the same run each time."""

import re
import subprocess
import sys


def simulate(*arguments):
    done = subprocess.run([sys.executable, "-m", "tests.simulation.tiered", *arguments], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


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


def test_a_seed_gives_the_same_trace():
    trace = simulate("3", "--trace")
    assert "uploaded offsets" in trace
    assert simulate("3", "--trace") == trace
