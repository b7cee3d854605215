"""A cluster that an earlier release's own page has installed is upgraded, and keeps its settings, paths and ids."""

import re

import pytest

from tests.operations.hosts import CLONE, running_site
from tests.operations.installed_cluster import InstalledCluster
from tests.operations.pages import page_text
from tests.support.paths import ROOT
from tests.support.platforms import linux_only
from tests.support.releases import RELEASES, ROLLING_RELEASES, SESSIONS_RELEASE, source_of

KEPT = "sha256sum /etc/odradek/*.{properties,pem} /etc/zookeeper/*.{cfg,pem} /var/lib/zookeeper/myid"
(SHORTER_TIMEOUTS,) = re.findall(r"(?s)\n### Shortening the timeouts\n(.*?)\n##", (ROOT / "CHANGELOG.md").read_text())


def last_values(host, file):
    return dict(re.findall(r"^(tickTime|\w+Limit|\S+(?:Timeout|timeout\.ms))=(.*)$", host.shell(f"cat {file}"), re.M))


def install_by_hand(cluster, release):
    software = page_text("installation.md", r"2\.", source=release)
    cluster.follow(software, only=[0])
    for number in (1, 2):
        cluster.copy_software(number)
    cluster.follow("".join(each for each in software.splitlines(True) if "/opt/odradek" not in each), only=[1, 2])
    cluster.follow(page_text("installation.md", r"[3-8]\.", r"10\.", source=release))


def install_by_script(cluster, release):
    cluster.follow(page_text("installation.md", r"[23]\.", source=release), only=[0])
    for number in (1, 2):
        cluster.copy_software(number)
    cluster.follow(page_text("installation.md", r"3\.", source=release), only=[1, 2])
    cluster.follow(page_text("installation.md", r"[457]\.", source=release))


@linux_only("namespaces")
@pytest.mark.timeout(2400)
@pytest.mark.parametrize(
    ("commit", "install"),
    [(SESSIONS_RELEASE, install_by_hand), (RELEASES[-1], install_by_script)],
    ids=["stopped", "rolling"],
)
def test_upgrading(tmp_path, commit, install):
    release = source_of(commit, tmp_path / "release")
    with running_site(tmp_path) as site:
        cluster = InstalledCluster(site, {}, release)
        install(cluster, release)
        cluster.launch_application()
        hosts = list(cluster.hosts.values())
        before, version = [host.shell(KEPT) for host in hosts], cluster.shell("odradek --version")

        def check_out():
            for host in hosts:
                host.shell(f"mount --bind /srv/current {CLONE}")

        if commit not in ROLLING_RELEASES:
            cluster.application("start")
            cluster.application("verify")
            cluster.follow(page_text("upgrading.md", "Stopping"), {"Check it out": check_out})
        with cluster.in_use():
            if commit in ROLLING_RELEASES:
                cluster.follow(page_text("upgrading.md", "Upgrading"), {"Check it out": check_out})
            assert [host.shell(KEPT) for host in hosts] == before
            for host in hosts:
                assert host.shell("odradek --version") != version
                for unit in ("odradek@", "zookeeper", "zookeeper-backup"):  # the operator installs the others by choice
                    host.shell(f"cmp $FILES/{unit}.service /etc/systemd/system/{unit}.service")
            if commit == SESSIONS_RELEASE:
                cluster.follow(SHORTER_TIMEOUTS)
            for host in hosts:
                assert last_values(host, "/etc/zookeeper/zoo.cfg") == last_values(host, "$FILES/zoo.cfg") != {}
                assert last_values(host, "/etc/odradek/$ID.properties") == last_values(host, "$FILES/server.properties")
            cluster.rebuild_machine_2()
            servers = [
                cluster.hosts[each].shell(r"grep -o '^server\.[0-9]*' /etc/zookeeper/zoo.cfg") for each in (0, 2)
            ]
            assert servers[0] == servers[1]  # older installations number them from 0
