"""The alerts for the usual failures fire on a real cluster, and wait long enough to stay silent during restarts.

`installed_cluster.py` also restarts a real cluster under the unchanged rules.
"""

import re
from contextlib import ExitStack, closing

import pytest
import yaml
from markdown.extensions.toc import slugify

from odradek.dev.ports import free_ports
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.platform.children.child import ManagedProcess
from tests.operations.hosts import run
from tests.operations.test_monitoring import MONITORING, ask
from tests.support import wire
from tests.support.certificates import Authority, server_settings
from tests.support.cluster import HOST, ROOT, Cluster
from tests.support.disks import fill, small_file_system
from tests.support.polling import eventually
from tests.support.prerequisites import require
from tests.support.proxy import Proxy

GROUPS = {each["name"]: each["rules"] for each in yaml.safe_load((MONITORING / "alerts.yml").read_text())["groups"]}
USUAL = GROUPS["odradek-cluster"]


@pytest.mark.parametrize("rule", [rule for rules in GROUPS.values() for rule in rules], ids=lambda rule: rule["alert"])
def test_each_alert_has_a_severity_and_a_runbook_and_is_in_the_manual(rule):
    assert rule["labels"]["severity"] in ("warning", "critical")
    page, anchor = rule["annotations"]["runbook_url"].split("#")
    assert anchor in [slugify(each, "-") for each in re.findall(r"^#+ (.*)", (ROOT / page).read_text(), re.MULTILINE)]
    listing = page if rule in GROUPS["odradek-copies"] else "docs/monitoring/metrics.md"
    assert f"`{rule['alert']}`" in (ROOT / listing).read_text()


def start_prometheus(directory, port, targets):
    """Its rules fire without their delays."""
    rules = [{**each, "for": "0s"} for each in USUAL]
    (directory / "rules.yml").write_text(yaml.safe_dump({"groups": [{"name": "usual", "rules": rules}]}))
    job = {"job_name": "odradek", "static_configs": [{"targets": [f"{HOST}:{each}" for each in targets]}]}
    often = {"scrape_interval": "2s", "evaluation_interval": "1s"}
    config = {"global": often, "rule_files": ["rules.yml"], "scrape_configs": [job]}
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=series", f"--web.listen-address={HOST}:{port}"]
    return ManagedProcess("prometheus", [require("prometheus"), *options], directory / "log", directory=directory)


def test_each_failure_fires_its_alerts(zookeeper, chroot, tmp_path):
    *http, port, tls_port = free_ports(4)
    address, fired = f"http://{HOST}:{port}", set()

    def firing():
        return {each["metric"]["alertname"].removeprefix("Odradek") for each in ask(address, "ALERTS")}

    def expect(*names):
        eventually(lambda: firing() == set(names), firing)
        fired.update(names)

    with ExitStack() as stack:
        proxy = stack.enter_context(closing(Proxy(zookeeper)))
        disks = [stack.enter_context(small_file_system(tmp_path / name, "20m")) for name in ("a", "b")]
        settings = {"zookeeper.session.timeout.ms": "6000", "min.insync.replicas": "2"}
        cluster = Cluster(["odradek"] * 2, tmp_path, chroot.replace(zookeeper, proxy.address), settings)
        first, second = cluster.brokers
        first.settings |= {"odradek.http.port": http[0], "log.dirs": f"{disks[0]}/0,{disks[1]}/0"}
        second.settings |= {"odradek.http.port": http[1], "log.dirs": f"{disks[1]}/1"}
        stack.callback(cluster.kill)
        cluster.start()
        topic = cluster.create_topic(assignment=[[0, 1]])
        assert not wire.produce(first, topic, wire.batch([b"x"])).error_code
        stack.callback(start_prometheus(tmp_path, port, http).kill)
        eventually(lambda: len(ask(address, "count_over_time(kafka_log_logmanager_totalbytes[1m]) > 2")) == 3)
        expect()

        proxy.cut()
        expect("ZooKeeperUnreachable")
        proxy.resume()
        expect()

        second.kill()
        expect("BrokerMissing", "PartitionsUnderReplicated", "PartitionsUnderMinIsr")
        fill(disks[0], leave=2_500_000)
        expect("BrokerMissing", "PartitionsUnderReplicated", "PartitionsUnderMinIsr", "DiskFilling")
        fill(disks[0], leave=1_500_000)
        expect("BrokerMissing", "PartitionsUnderReplicated", "PartitionsUnderMinIsr", "DiskFilling", "LogDirectoryFull")
        assert wire.produce(first, topic, wire.batch([b"x"]), acks=1).error_code
        fill(disks[0])
        everything = DeleteRecordsPartition(offset=-1)  # the new start cannot be stored
        wire.call(first, DeleteRecordsRequest(topics=[DeleteRecordsTopic(name=topic, partitions=[everything])]), 2)
        expect("BrokerMissing", "DiskFilling", "DiskFull", "LogDirectoryOffline", "PartitionsOffline")
        first.kill()
        expect("BrokerMissing", "ControllerMissing")

        authority = Authority()
        second.settings |= server_settings(authority.issue("broker", days=10), authority, tmp_path)
        second.settings["listeners"] += f",SSL://{HOST}:{tls_port}"
        for starts in (1, 2, 3, 4):
            second.kill()
            second.start()
            eventually(lambda starts=starts: ask(address, f"changes(process_start_time_seconds[1h]) == {starts}"))
        eventually(lambda: firing() >= {"CertificateExpiring", "BrokerRestarting"}, firing)
        assert {f"Odradek{each}" for each in fired | firing()} == {each["alert"] for each in USUAL}


def test_a_slow_rolling_restart_is_silent_and_a_lasting_failure_is_not(tmp_path):
    """The broker is away for three minutes. Its followers then restart, and ten minutes later it fails."""
    series = {
        "up": "1 0 0 0 1x19 0x15",
        "process_start_time_seconds": "0 stale _ _ 240x19 stale",
        "kafka_server_kafkaserver_brokerstate": "3 stale _ _ 2 3x18 stale",
        "kafka_server_replicamanager_underreplicatedpartitions": "0 stale _ _ 0 9x8 0x9 stale",
    }
    inputs = [{"series": f'{name}{{job="odradek",instance="a"}}', "values": each} for name, each in series.items()]
    controller = 'kafka_controller_kafkacontroller_activecontrollercount{job="odradek",instance="b"}'
    inputs.append({"series": controller, "values": "1 0 1x40"})
    ever = 'count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1h]))'
    missing = {"labels": '{alertname="OdradekBrokerMissing"}', "value": 1}
    checks = [{"expr": ever, "eval_time": at, "exp_samples": found} for at, found in (("25m", []), ("30m", [missing]))]
    case = {"interval": "1m", "input_series": inputs, "promql_expr_test": checks}
    (tmp_path / "test.yml").write_text(
        yaml.safe_dump({"rule_files": [str(MONITORING / "alerts.yml")], "tests": [case]})
    )
    assert "SUCCESS" in run(require("promtool", "prometheus"), "test", "rules", tmp_path / "test.yml")
