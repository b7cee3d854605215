"""What `cluster health` makes of a picture of a cluster."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import cast

import click
import pytest
from click.testing import CliRunner

from odradek.cli.cluster import command, health
from odradek.cli.cluster.health import Disk, Finding, Lag, Limits, Picture, Severity, findings
from odradek.cli.main import odradek
from odradek.client.errors import CommandError
from odradek.client.placement.replicas import Ongoing
from odradek.log.topic_partition import TopicPartition
from odradek.network.client.cluster_client import ClusterClient
from odradek.network.client.cluster_metadata import BrokerAddress, ClusterMetadata, PartitionMetadata, TopicMetadata
from odradek.network.protocol.errors import ApiError, ErrorCode
from odradek.network.protocol.machine_tags import Machine
from odradek.network.protocol.replica_tags import Standing

LIMITS = Limits(disk_warning=85, disk_critical=95, skew_warning=10)
WAY_OUT = (
    "Start the awaited brokers, or end the wait with `odradek elect-leaders --type unclean --topic t --partition 3`. "
    "That elects {}. {} that only the awaited brokers have are given up, and set aside in .salvaged files "
    "when those return."
)


def partition(number: int, leader: int, replicas: list[int], isr: list[int]) -> PartitionMetadata:
    return PartitionMetadata(number, leader, 0, replicas, isr, [], ErrorCode.NONE)


def picture(*partitions: PartitionMetadata, brokers: tuple[int, ...] = (0, 1, 2), controller: int = 0) -> Picture:
    topic = TopicMetadata("t", bytes(16), False, ErrorCode.NONE, {each.partition: each for each in partitions})
    addresses = {each: BrokerAddress(each, "host", 9092) for each in brokers}
    return Picture(ClusterMetadata(addresses, controller, "id", {"t": topic}), {"t": 2})


def test_nothing_is_wrong() -> None:
    assert findings(picture(partition(0, 0, [0, 1, 2], [0, 1, 2])), LIMITS) == []


def test_the_worst_comes_first() -> None:
    found = findings(
        picture(
            partition(0, -1, [2, 1], [2]),
            partition(1, 0, [0, 1, 2], [0]),
            partition(2, 0, [0, 1, 2], [0, 1]),
            brokers=(0, 1),
            controller=2,
        ),
        LIMITS,
    )
    assert found == [
        Finding(Severity.CRITICAL, "no controller"),
        Finding(Severity.CRITICAL, "1 partition without a leader: t-0"),
        Finding(Severity.CRITICAL, "1 partition under min.insync.replicas: t-1"),
        Finding(Severity.WARNING, "brokers that hold replicas and are not running: 2"),
        Finding(Severity.WARNING, "3 partitions under-replicated: t-0, t-1, t-2"),
    ]


@pytest.mark.parametrize(
    ("isrs", "silent", "named"),
    [
        (([0], [0], [1, 0, 2]), [], ["0"]),
        (([0], [0, 2], [1, 0, 2]), [], []),
        (([0], [0], [1]), [1], ["1"]),
        (([0, 1], [0, 1], [1, 0]), [], []),
    ],
)
def test_a_leader_that_no_running_follower_reaches_is_named(isrs, silent, named):
    seen = picture(*(partition(number, isr[0], [0, 1, 2], isr) for number, isr in enumerate(isrs)))
    seen.silent = silent
    texts = [each.text for each in findings(seen, LIMITS) if "inter-broker port" in each.text]
    assert [each.rpartition(": ")[2] for each in texts] == named


def waiting(number, offline, **standing):
    return replace(partition(number, -1, [0, 1, 2], [1]), offline_replicas=offline, standing=Standing(**standing))


def texts_of_waits(*partitions):
    return [each.text for each in findings(picture(*partitions), LIMITS) if "wait" in each.text]


@pytest.mark.parametrize(
    ("offline", "standing", "text"),
    [
        ([0, 1, 2], {"awaited": [1, 0]}, "brokers 0, 1: no replica is online."),
        (
            [0],
            {"awaited": [0], "last_known": [1], "fallback": 2, "fallback_end_offset": 0},
            "broker 0: broker 1 may have lost records; broker 2 fell out of sync and may lack committed records. "
            + WAY_OUT.format("broker 2, whose log is empty", "All records"),
        ),
        (
            [2],
            {"awaited": [1], "eligible": [0], "fallback": 1},
            "broker 1: broker 0 must first be compared with the other replicas; broker 1 must first report to the "
            "controller. " + WAY_OUT.format("broker 1, whose log is of unknown length", "Later records"),
        ),
        (
            [0, 2],
            {"awaited": [0], "last_known": [1], "fallback": 1, "fallback_end_offset": 90, "fallback_missing": 24},
            "broker 0: broker 1 may have lost records. "
            + WAY_OUT.format("broker 1, whose log ends at offset 90 and lacks 24 earlier offsets", "Records"),
        ),
    ],
)
def test_a_wait_is_explained(offline, standing, text):
    assert texts_of_waits(waiting(3, offline, **standing)) == [f"t-3 waits for {text}"]


def test_only_the_first_waits_are_explained():
    texts = texts_of_waits(*(waiting(number, [0, 1, 2], awaited=[1]) for number in range(7)))
    assert texts[4:] == [
        "t-4 waits for broker 1: no replica is online.",
        "`odradek cluster health --json` explains 2 more waiting partitions.",
    ]


def test_a_topic_with_few_replicas_asks_for_no_more() -> None:
    assert findings(picture(partition(0, 0, [0], [0])), LIMITS) == []


def test_brokers_that_are_awaited() -> None:
    seen = picture(partition(0, 0, [0, 1, 2], [0, 1, 2]))
    wanted = Limits(disk_warning=85, disk_critical=95, skew_warning=10, brokers=4)
    assert findings(seen, wanted) == [Finding(Severity.CRITICAL, "3 of 4 brokers running")]


def test_a_broker_that_does_not_know_all_others_yet() -> None:
    seen = picture(partition(0, 0, [0, 1, 2], [0, 1, 2]))
    seen.seen = {0: frozenset({0, 1, 2}), 1: frozenset({0, 1, 2}), 2: frozenset({2})}
    expected = [Finding(Severity.WARNING, "brokers with an incomplete list of brokers: 2")]
    assert findings(seen, LIMITS) == expected
    seen.seen = dict.fromkeys(range(3), frozenset({0, 1, 2}))
    assert findings(seen, LIMITS) == []


def test_of_many_some_are_named() -> None:
    found = findings(picture(*(partition(n, 0, [0, 1, 2], [0, 1]) for n in range(7))), LIMITS)
    assert found[0].text == "7 partitions under-replicated: t-0, t-1, t-2, t-3, t-4, and 2 more"


def test_disks() -> None:
    seen = picture(partition(0, 0, [0, 1], [0, 1]))
    seen.disks = [
        Disk(0, "a", 84, 1, False),
        Disk(0, "b", 85, 1, False),
        Disk(1, "c", 95, 1, False),
        Disk(1, "d", None, None, True),
    ]
    assert [(each.severity.name, each.text) for each in findings(seen, LIMITS)] == [
        ("CRITICAL", "disk of c of broker 1 is 95 % full"),
        ("CRITICAL", "log directory d of broker 1 has failed"),
        ("WARNING", "disk of b of broker 0 is 85 % full"),
    ]


def test_leaders_that_are_not_where_they_belong() -> None:
    def skewed(away: int) -> Picture:
        return picture(*(partition(n, 1 if n < away else 0, [0, 1], [0, 1]) for n in range(10)))

    assert findings(skewed(1), LIMITS) == []
    assert findings(skewed(2), LIMITS)[0].text.startswith("20 % of the partitions are not led by")
    assert skewed(2).leaders == {0: 8, 1: 2, 2: 0}
    # A preferred replica that is out of sync cannot lead.
    assert picture(partition(0, 1, [0, 1], [1])).not_preferred == []


@pytest.mark.parametrize(("options", "looks"), [("", 1), ("--skew-warning 0", 2)])
def test_uneven_leaders_are_awaited_only_on_request(options, looks, monkeypatch):
    pictures = [picture(partition(0, leader, [0, 1], [0, 1])) for leader in (1, 0)]
    monkeypatch.setattr(command, "cluster", nullcontext)
    monkeypatch.setattr(command, "refusing_topics", lambda *_: {})
    monkeypatch.setattr(command, "look", lambda client: pictures.pop(0))
    done = CliRunner().invoke(odradek, f"cluster health -b 127.0.0.1:1 --wait-ms 60000 {options}")
    assert (done.exit_code, 2 - len(pictures)) == (0, looks), done.output


@pytest.mark.parametrize(("options", "code"), [("", 0), ("--skew-warning 0", 1), ("--skew-warning 100", 0)])
def test_uneven_leaders_are_shown_and_fail_only_on_request(options, code, monkeypatch):
    monkeypatch.setattr(command, "cluster", nullcontext)
    monkeypatch.setattr(command, "refusing_topics", lambda *_: {})
    monkeypatch.setattr(command, "look", lambda client: picture(partition(0, 1, [0, 1], [0, 1])))
    done = CliRunner().invoke(odradek, f"cluster health -b 127.0.0.1:1 {options}")
    assert done.exit_code == code, done.output
    assert "1 not preferred" in done.output


def test_the_largest_lag() -> None:
    seen = picture()
    assert seen.largest_lag is None
    seen.lags = [Lag(TopicPartition("t", n), 1, n) for n in (1, 5, 3)]
    assert seen.largest_lag == Lag(TopicPartition("t", 5), 1, 5)


def test_who_may_not_ask_is_told_so(monkeypatch: pytest.MonkeyPatch) -> None:
    def forbidden(_: object) -> None:
        raise ApiError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED)

    class Client:
        def metadata(self) -> ClusterMetadata:
            return picture(partition(0, 0, [0], [0])).metadata

    monkeypatch.setattr(health, "ongoing", forbidden)
    monkeypatch.setattr(health, "_min_isr", lambda *_: {})
    with pytest.raises(CommandError, match="requires Describe"):
        health.look(cast(ClusterClient, Client()))


@pytest.mark.parametrize(
    "words", [["--no-such-option"], ["--brokers", "many"], ["-b", "no-port"], ["--profile", "none"], []]
)
def test_what_keeps_a_monitor_from_looking_is_unknown(
    words: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A monitor would take 2, as of other command lines that are wrong, for critical."""
    for name in ("HOME", "XDG_STATE_HOME", "XDG_CONFIG_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    with pytest.raises((CommandError, click.ClickException)) as error:
        odradek.main(["cluster", "health", *words], standalone_mode=False)
    assert vars(error.value)["exit_code"] == 3


@pytest.mark.parametrize("may_share", [False, True])
def test_siblings_alone_are_under_min_isr(may_share):
    found, tp = picture(partition(0, 0, [1001, 1, 2, 0], [0, 1001]), brokers=(0, 1001)), TopicPartition("t", 0)
    found.ongoing = {tp: Ongoing([1001, 1, 2, 0], adding=[1001], removing=[0])}
    found.machines.supervised = dict.fromkeys((0, 1001), Machine(brokers=[0, 1001], may_share=may_share))
    assert found.under_min_isr == ([] if may_share else [tp])
