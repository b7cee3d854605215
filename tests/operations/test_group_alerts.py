"""The alerts on consumer groups under promtool: what fires them, and the ordinary events that must not.

A case gives each series as a function of the minute. `tests/cluster/test_on_call.py` scrapes them from real brokers.
"""

import pytest
import yaml

from tests.operations.hosts import run
from tests.operations.test_monitoring import MONITORING
from tests.support.prerequisites import require

MINUTES = 200
STUCK, REBALANCING, STOPPED = "OdradekConsumerStuck", "OdradekGroupRebalancing", "OdradekGroupStopped"
OF_PARTITIONS = {
    "offset": "kafka_consumergroup_current_offset",
    "lag": "kafka_consumergroup_lag",
    "assigned": "odradek_consumergroup_assigned",
}
OF_GROUPS = {"members": "kafka_consumergroup_members", "generation": "odradek_consumergroup_generation"}
HEALTHY = {
    "offset": lambda at: 100 * at,
    "lag": lambda at: 5 + at % 7,
    "assigned": lambda at: 1,
    "members": lambda at: 20,
    "generation": lambda at: 500,
    "coordinator": lambda at: "a",
}


def since(start, at, until=MINUTES):
    """The minutes that have passed at `at` of something that lasts from `start` to `until`."""
    return min(max(0, at - start), until - start)


def restarts(at):
    """From minute 30 on, the coordinator moves every six minutes, and no broker reports the group for one."""
    return "a" if at < 30 else None if at % 6 == 0 else "abc"[at // 6 % 3]


def deployment(minutes, generations, start=30):
    """Twenty consumers are replaced, each with so many generations."""
    return lambda at: 500 + 20 * generations * since(start, at, start + minutes) // minutes


STANDS_STILL = {"offset": lambda at: 100 * min(at, 30), "lag": lambda at: 5 + 100 * since(30, at)}
SCHEDULED = {"generation": lambda at: 2 * (since(30, at) // 5), "members": lambda at: int(at % 5 == 0)}
NO_PROGRESS = {"offset": lambda at: 7, "lag": lambda at: 50}


def runs(is_running):
    """A group that has a member at these minutes, and then drains its topic."""

    def last_run(at):
        return next((each for each in range(at, 0, -1) if is_running(each)), 0)

    members = {"members": lambda at: int(is_running(at)), "assigned": lambda at: int(is_running(at))}
    return members | {"offset": lambda at: 100 * last_run(at), "lag": lambda at: 100 * (at - last_run(at))}


SILENT = {
    "healthy": {},
    "a rolling restart": {"coordinator": restarts},
    "a rolling restart of an idle group": {"coordinator": restarts, "offset": lambda at: 7, "lag": lambda at: 0},
    **{
        f"a deployment in {minutes} minutes, {generations} generations for each consumer": {
            "generation": deployment(minutes, generations),
            "members": lambda at, minutes=minutes: 20 - at % 2 * (30 < at < 30 + minutes),
            "assigned": lambda at, minutes=minutes: 1 - at % 2 * (30 < at < 30 + minutes),
        }
        for minutes in (5, 20, 100)
        for generations in (2, 4)
    },
    "a deployment and its rollback": {"generation": lambda at: deployment(20, 2)(at) + deployment(20, 2, 55)(at) - 500},
    "an idle transactional topic": {"offset": lambda at: 10 * min(at, 30), "lag": lambda at: int(at > 30)},
    "a long transaction on an idle topic": {
        "offset": lambda at: 10 if at < 69 else 20,
        "lag": lambda at: 10 if 60 <= at < 69 else 1,
    },
    "a topic that the group no longer reads": STANDS_STILL | {"assigned": lambda at: int(at <= 30)},
    "an abandoned group": runs(lambda at: False),
    "a nightly job": runs(lambda at: 100 <= at < 160),
    "a job that runs for five minutes in each hour": runs(lambda at: 30 <= at % 60 < 35),
    "a service that is away for twelve minutes": runs(lambda at: not 60 <= at < 72),
    "a service that has stopped with its producers": runs(lambda at: at <= 60) | {"lag": lambda at: 1},
    "a consumer that falls behind": {"lag": lambda at: 100 * at},
    "a consumer that commits every twelve minutes": {"offset": lambda at: at // 12, "lag": lambda at: 5 + at},
    "a job that drains its topic every five minutes": SCHEDULED | {"offset": lambda at: 100 * (at // 5)},
    "the same on an idle topic": SCHEDULED | {"offset": lambda at: 7, "lag": lambda at: 0},
    "a group that was deleted and is deployed again": {
        "generation": lambda at: 9_000 if at < 30 else deployment(40, 2)(at) - 500
    },
}
FIRING = {
    "a dead service": (STOPPED, 43, 48, runs(lambda at: at <= 30)),
    "a dead service during a rolling restart": (STOPPED, 73, 79, runs(lambda at: at <= 60) | {"coordinator": restarts}),
    "a stuck consumer": (STUCK, 43, 48, STANDS_STILL),
    "a stuck consumer during a rolling restart": (STUCK, 43, 49, STANDS_STILL | {"coordinator": restarts}),
    "a consumer that is back only every five minutes": (
        STUCK, 43, 48, STANDS_STILL | {"assigned": lambda at: int(at % 5 == 0)}
    ),
    "the only consumer crashes in a loop": (
        REBALANCING, 45, 50, NO_PROGRESS | {"generation": lambda at: 6 * since(30, at), "members": lambda at: at % 2}
    ),
    "the same with a backoff of five minutes": (REBALANCING, 60, 90, NO_PROGRESS | SCHEDULED),
    "one of twenty crashes during a rolling restart": (
        REBALANCING, 50, 70, {"generation": lambda at: 500 + 6 * since(30, at), "coordinator": restarts}
    ),
}  # fmt: skip


def check(directory, case, expected):
    """`expected` has, by minute, the alerts that have fired until then."""
    case, inputs = HEALTHY | case, []
    for key, name in (OF_PARTITIONS | OF_GROUPS).items():
        labels = 'consumergroup="g"' + ',topic="t",partition="0"' * (key in OF_PARTITIONS)
        for instance in "abc":
            values = [str(case[key](at)) if case["coordinator"](at) == instance else "stale" for at in range(MINUTES)]
            inputs.append(
                {"series": f'{name}{{job="odradek",instance="{instance}",{labels}}}', "values": " ".join(values)}
            )
    ever = 'group by (alertname) (max_over_time(ALERTS{alertstate="firing",consumergroup="g"}[1d]))'
    checks = [
        {
            "expr": ever,
            "eval_time": f"{at}m",
            "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in names],
        }
        for at, names in expected.items()
    ]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": checks}
    (directory / "test.yml").write_text(
        yaml.safe_dump({"rule_files": [str(MONITORING / "alerts.yml")], "tests": [test]})
    )
    assert "SUCCESS" in run(require("promtool", "prometheus"), "test", "rules", directory / "test.yml")


@pytest.mark.parametrize("name", SILENT)
def test_nothing_fires(tmp_path, name):
    check(tmp_path, SILENT[name], {MINUTES - 1: []})


@pytest.mark.parametrize("name", FIRING)
def test_one_alert_fires_and_not_too_early(tmp_path, name):
    alert, silent_until, fired_by, case = FIRING[name]
    check(tmp_path, case, {silent_until: [], fired_by: [alert]})
