"""Seeded runs of whole brokers: what clients were promised holds, whatever happens to processes, disks and network.

They are run by their command, in which a seed gives the same run each time. Repeat a failing seed by hand
without `--keep-going` to shrink it.
"""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.offset_commit import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
)
from tests import sized
from tests.simulation import commands
from tests.simulation.real.administrators import Admin
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import Client
from tests.simulation.real.history import History
from tests.simulation.real.run import Plan, run
from tests.support.wire import batch, fetch_request, produce_request


def simulate(*arguments: object) -> str:
    return commands.simulate("tests.simulation", "--keep-going", *arguments)


def acknowledged(lines: list[str]) -> int:
    """Records of all seeds: with many faults there are few of one seed."""
    return sum(int(line.partition(": ")[2].split()[0]) for line in lines)


@pytest.mark.parametrize("scenario", ["plain", "shares", "churn", "losses", "hangs", "ahead"])
def test_a_short_run_of_each_scenario_passes(scenario) -> None:
    summary = simulate(2, f"--{scenario}", "--seconds", 3)
    progress = "transactions committed" if scenario == "churn" else "records acknowledged"
    assert re.search(rf" [1-9]\d* {progress},.* [1-9]\d* faults", summary), summary


def test_three_brokers_keep_what_they_acknowledged() -> None:
    lines = simulate(0, sized.count(4), "--plain").splitlines()
    assert len(lines) == sized.count(4)
    assert acknowledged(lines) > 100 * len(lines), lines


def test_one_broker_survives_the_loss_of_power() -> None:
    lines = simulate(0, sized.count(4), "--brokers", "1").splitlines()
    assert len(lines) == sized.count(4)
    assert acknowledged(lines) > 50 * len(lines), lines


@pytest.mark.long
def test_a_classic_group_is_replaced_after_its_last_record_was_refused() -> None:
    assert "upgrades: " in simulate(45108, "--churn")


def test_brokers_go_on_while_their_disks_hang() -> None:
    assert "hung calls: " in simulate("1", "--hangs", "--only", "hang", "--seconds", "5")


@pytest.mark.system
@pytest.mark.long
def test_brokers_go_on_while_all_their_disks_are_slow() -> None:
    assert "slow disks on all brokers: " in simulate("1", "6", "--hangs", "--only", "hang", "--seconds", "5")


@pytest.mark.system
@pytest.mark.long
def test_a_seed_that_reads_a_log_while_configs_are_applied_passes() -> None:
    assert "hung calls: " in simulate(881016, "--hangs")


@pytest.mark.system
@pytest.mark.long
def test_brokers_go_on_while_their_disks_fill_and_empty() -> None:
    summary = simulate(0, 6, "--full")
    assert all(f"{each}: " in summary for each in ("full directories", "paused followers", "handovers")), summary


def test_short_requests_run_inline_and_the_others_on_the_handler_pool() -> None:
    outcome = run(0, Plan(duration_ms=6_000, faults=frozenset()))
    assert outcome.problem is None
    assert {ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.METADATA, ApiKey.OFFSET_COMMIT} <= set(outcome.inline_requests)
    assert ApiKey.LEADER_AND_ISR in outcome.queued_requests
    assert ApiKey.LEADER_AND_ISR not in outcome.inline_requests
    assert outcome.queued_requests[ApiKey.PRODUCE] < outcome.inline_requests[ApiKey.PRODUCE] / 10


class Once(Client):
    """Connects, and sends one request when it is told to."""

    def __init__(self, cluster, name, request, version):
        super().__init__(cluster, name, History(cluster.note))
        self.request, self.version = request, version
        self.is_connected = self.may_send = False

    def work(self):
        self.committed_offset("g", "queue", 0)
        self.is_connected = True
        while not self.may_send:
            self.pause(1)
        self.response = self.ask(1, self.request, self.version)


def test_requests_that_arrive_while_the_network_thread_is_busy_are_handled_in_groups(tmp_path):
    commit = OffsetCommitRequest(
        group_id="g", topics=[OffsetCommitRequestTopic(name="queue", partitions=[OffsetCommitRequestPartition()])]
    )
    requests = [(produce_request("queue", batch([b"v"])), 9), (fetch_request("queue", 0), 12), (commit, 8)]
    config = dict.fromkeys(
        ("min.insync.replicas", "default.replication.factor", "offsets.topic.replication.factor"), "1"
    )
    with Cluster(0, tmp_path, 1, config) as cluster:
        runtime = cluster.runtime
        cluster.start()
        admin = Admin(cluster, "admin", History(cluster.note))
        admin.start()
        assert runtime.run(lambda: admin.done, 30_000)
        clients = [Once(cluster, f"c{number}", *each) for number, each in enumerate(requests * 2)]
        for client in clients:
            client.start()
        assert runtime.run(lambda: all(client.is_connected for client in clients), 30_000)
        # A pause of the whole process would hold the requests in the network, which then delivers them one by one.
        cluster.net.links[-1].end.loop.call_soon(runtime.sleep, 300)
        for client in clients:
            client.may_send = True
        assert not runtime.run(lambda: any(client.done for client in clients), 200)
        assert runtime.run(lambda: all(client.done for client in clients), 30_000)
    assert cluster.net.grouped_requests == {ApiKey.PRODUCE: 2, ApiKey.FETCH: 2, ApiKey.OFFSET_COMMIT: 2}


def test_five_brokers_keep_what_they_acknowledged() -> None:
    assert acknowledged(simulate("7100110", "--brokers", "5", "--plain").splitlines()) > 0


def test_share_groups_get_every_record_until_it_is_finished() -> None:
    lines = simulate("0", "2", "--shares").splitlines()
    assert len(lines) == 2
    for what in ("accept", "release", "reject", "renew", "redelivered", "dead letters", "pruned"):
        assert any(re.search(f", {what}: [1-9]", line) for line in lines), (what, lines)


def test_groups_and_offsets_stay_right_through_churn() -> None:
    lines = (simulate("0", "--churn") + simulate("0", "6", "--churn", "--brokers", "1")).splitlines()
    assert len(lines) == 7
    counted = ("upgrades", "downgrades", "offsets in transactions", "groups deleted", "offsets deleted")
    for what in (*counted, "offsets fetched", "recreations", "replayed"):
        assert any(re.search(f", {what}: [1-9]", line) for line in lines), (what, lines)


@pytest.mark.system
@pytest.mark.long
def test_leaders_change_while_each_kind_of_client_is_ahead() -> None:
    summaries = simulate(0, 6, "--ahead", "--only", "handover", "--seconds", 10)
    for client in ("plain", "idempotent", "transactional", "committer"):
        assert f", {client} ahead at a change of leader: " in summaries, summaries


def test_replays_leave_the_trace_as_it_is() -> None:
    plan = Plan(duration_ms=2_000, has_churn=True)
    compared, alone = run(1, plan), run(1, replace(plan, has_replays=False))
    assert compared.replayed.total() > 0 == alone.replayed.total()
    assert (compared.problem, compared.trace) == (None, alone.trace)


def test_a_seed_gives_the_same_trace_to_the_byte() -> None:
    one, two = simulate("5", "--trace"), simulate("5", "--trace")
    assert "acknowledges" in one
    assert one == two
