"""Three machines with Apache ZooKeeper and real clients, by the benchmark's command. Its waits are not judged here."""

import json
import os
import subprocess
import sys
from types import SimpleNamespace

import pytest

from tests.campaign import isolation
from tests.support.cluster import python_environment
from tests.support.platforms import linux_only
from tests.support.prerequisites import require, unavailable

pytestmark = [linux_only("namespaces"), pytest.mark.timeout(900)]

CLIENTS = "--clients", "librdkafka", "aiokafka", "Odradek"
FAULT_S = 25
"""Below the clients' request timeouts, so one that waits this long has not been sent on."""


def run_inside(module, *arguments):
    command = [sys.executable, "-m", module, *arguments]
    inside, mark = isolation.command(command)
    if inside[0] == sys.executable:
        unavailable(f"needs network namespaces: {mark}")
    subprocess.run(command, env=os.environ | python_environment(), check=True)


@pytest.fixture
def suffer(tmp_path):
    def suffer(fault, *options):
        file = tmp_path / "result.json"
        arguments = ["--faults", fault, "--seconds", str(FAULT_S), "--json", file, "--keep", tmp_path, *options]
        run_inside("benchmarks.failures.lost_machine", *CLIENTS, *arguments)
        victim, _, isolated, expired, costs = json.loads(file.read_text())[fault]
        return SimpleNamespace(
            isolated=[each == victim for each in isolated],
            expired=[each == victim for each in expired],
            wait_s={name: max(cost[:2]) for name, cost in costs.items()},
            lost_at_s=[each for cost in costs.values() for each in cost[3]],
            failed=sum(cost[2] for cost in costs.values()),
            repeated=sum(cost[4] for cost in costs.values()),
        )

    return suffer


@pytest.mark.parametrize("options", [["--tls"], ["--processes", "2"]], ids=["TLS", "processes"])
def test_clients_leave_a_machine_that_is_cut_off(suffer, options):
    result = suffer("cut", *options)
    assert (result.isolated, result.expired) == ([True], [True])
    assert max(result.wait_s.values()) < FAULT_S
    assert max(result.lost_at_s, default=0) < 2.5  # the rules take a moment


def test_our_client_leaves_a_lost_machine_which_loses_nothing_at_its_return(suffer):
    result = suffer("lost")
    assert (result.isolated, result.expired) == ([True], [True])
    assert max(wait_s for name, wait_s in result.wait_s.items() if "settings" in name or name == "Odradek") < FAULT_S
    assert max(result.lost_at_s, default=0) < 0.5


def test_a_thawed_machine_loses_nothing_that_was_sent_to_it(suffer):
    result = suffer("thawed")
    assert (result.expired, max(result.lost_at_s, default=0) < 0.5) == ([True], True)


@pytest.mark.parametrize("fault", ["frozen", "zookeeper-restart", "zookeeper-leader", "zookeeper-slow"])
def test_a_healthy_broker_keeps_still(suffer, fault):
    if fault == "zookeeper-slow":
        require("strace")
    result = suffer(fault, "--tls")
    assert (result.isolated, result.expired, result.lost_at_s) == ([], [], [])


def test_two_brokers_go_on_without_zookeeper(suffer):
    result = suffer("zookeeper-down")
    assert (result.isolated, result.expired) == ([], [])


@pytest.mark.parametrize("fault", ["short-cut", "long-cut", "flapping", "three-cuts"])
def test_a_cut_within_the_session_repeats_no_record(suffer, fault):
    result = suffer(fault)
    assert (result.isolated, result.expired, result.lost_at_s, result.repeated) == ([], [], [], 0)


def test_brokers_that_reach_each_other_are_not_isolated_when_all_sessions_expire(suffer):
    require("strace")
    result = suffer("zookeeper-stalled")
    assert (result.isolated, len(result.expired), result.failed, result.lost_at_s) == ([], 3, 0, [])


def test_a_broker_whose_next_session_is_late_loses_nothing(suffer):
    require("strace")
    result = suffer("late-session")
    assert (len(result.expired), result.lost_at_s) == (3, [])


def test_no_send_with_a_limit_of_ten_seconds_fails_when_a_leader_loses_only_zookeeper(suffer):
    result = suffer("no-zookeeper", "--clients", "librdkafka", "--seconds", "45")
    assert (result.isolated, result.expired, result.failed) == ([True], [True], 0)


def test_a_job_that_restarts_during_a_cut_goes_on_at_its_last_commit(tmp_path):
    run_inside("tests.faults.restart_during_a_cut", tmp_path)
    result = json.loads((tmp_path / "result.json").read_text())
    assert result["first offsets"] == {"from its commit": 20, "from its own position": 20}
    assert result["health"][0] == 2
    assert f"broker {result['victim']} is isolated" in result["health"][1]
