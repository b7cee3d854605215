"""systemd accepts the units of a standby and of backups, and their alerts fire when they should."""

import re
import sys
from pathlib import Path

import pytest
import yaml

from tests.operations.hosts import run
from tests.operations.pages import command_of, fenced
from tests.operations.test_monitoring import MONITORING
from tests.support.paths import ROOT
from tests.support.prerequisites import require

PAGE = (ROOT / "docs/monitoring/standby-and-backups.md").read_text()
AGE, WHOLE = "odradek_standby_age_seconds", "odradek_backup_last_whole_run_timestamp_seconds"
STANDBY, BACKUP = 'job="odradek-standby",instance="a"', 'job="odradek-backup",instance="b"'
UP, RECORDS = f"up{{{STANDBY}}}", f'{AGE}{{{STANDBY},part="records"}}'
HEALTHY = {
    UP: "1x9 0 1x470",
    RECORDS: "0.3x9 stale Inf 0.3x469",
    f'{AGE}{{{STANDBY},part="definitions"}}': "30x9 stale Inf 30x469",
    f'odradek_standby_topic_afresh{{{STANDBY},topic="new"}}': "_x20 1 stale",
    f"up{{{BACKUP}}}": "1x480",
    f"odradek_backup_failed{{{BACKUP}}}": "0x480",
    f"{WHOLE}{{{BACKUP}}}": " ".join(f"{hour * 3600}x59" for hour in range(8)),
}
"""Eight hours, with a restart and a new topic."""
CASES = [
    (None, {}),
    ("StandbyBehind", {RECORDS: "0+60x480"}),
    ("StandbyBehind", {UP: "1 0x480", RECORDS: "0.3 stale"}),
    ("StandbyBehind", {UP: "1 0 " * 240, RECORDS: "Inf stale " * 240}),
    ("StandbyOutdated", {f'{AGE}{{{STANDBY},part="positions"}}': "0+60x480"}),
    ("StandbyTopicFailed", {f'odradek_standby_topic_failed{{{STANDBY},topic="orders"}}': "1x480"}),
    (
        "StandbyTopicStale",
        {f'odradek_standby_topic_{it}{{{STANDBY},topic="t"}}': "1x480" for it in ("failed", "stale")},
    ),
    ("StandbyCopyingAfresh", {f'odradek_standby_topic_afresh{{{STANDBY},topic="orders"}}': "1x480"}),
    ("StandbyLacking", {f'odradek_standby_lacks{{{STANDBY},what="users"}}': "1x480"}),
    ("BackupFailed", {f"odradek_backup_failed{{{BACKUP}}}": "0x59 1x59 0x360"}),
    ("BackupOld", {f"{WHOLE}{{{BACKUP}}}": "60x480"}),
    ("BackupUnknown", {f"{WHOLE}{{{BACKUP}}}": "60 stale"}),
]


def test_systemd_accepts_the_units(tmp_path):
    names = ["odradek-standby.service", "odradek-backup.service", "odradek-backup.timer"]
    for name in names:
        text = (ROOT / "docs/operations/installation" / name).read_text()
        (tmp_path / name).write_text(text.replace("/opt/odradek/bin", str(Path(sys.executable).parent)))
    verify = require("systemd-analyze", "systemd"), "verify", "--recursive-errors=no"
    assert run(*verify, *(tmp_path / name for name in names)) == ""
    assert {"Restart=always", "StartLimitIntervalSec=0"} <= set((tmp_path / names[0]).read_text().splitlines())
    assert "--reclaim" not in command_of(names[0])


def test_each_failure_fires_its_alert_and_no_other(tmp_path):
    ever = 'group by (alertname) (max_over_time(ALERTS{alertstate="firing",alertname=~".*(Standby|Backup).*"}[8h]))'
    cases = []
    for alert, changes in CASES:
        fired = [{"labels": f'{{alertname="Odradek{alert}"}}', "value": 1}] if alert else []
        inputs = [{"series": name, "values": values} for name, values in (HEALTHY | changes).items()]
        check = {"expr": ever, "eval_time": "7h", "exp_samples": fired}
        cases.append({"interval": "1m", "input_series": inputs, "promql_expr_test": [check]})
    (file := tmp_path / "test.yml").write_text(
        yaml.safe_dump({"rule_files": [str(MONITORING / "alerts.yml")], "tests": cases})
    )
    assert "SUCCESS" in run(require("promtool", "prometheus"), "test", "rules", file)
    assert {alert for alert, _ in CASES if alert} == set(re.findall(r"^\| `Odradek(\w+)`", PAGE, re.MULTILINE))


@pytest.mark.parametrize("job", [STANDBY, BACKUP])
def test_prometheus_accepts_the_jobs_of_the_page(tmp_path, job):
    jobs = [each for each in yaml.safe_load(fenced(PAGE, "yaml")) if f'job="{each["job_name"]}"' in job]
    (file := tmp_path / "prometheus.yml").write_text(yaml.safe_dump({"scrape_configs": jobs}))
    assert len(jobs) == 1
    assert "SUCCESS" in run(require("promtool", "prometheus"), "check", "config", "--syntax-only", file)
