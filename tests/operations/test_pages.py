"""The runbooks and the units, on one cluster that the installation page has set up with DNS names.

Each test leaves three healthy machines to the next. The machines' journals are saved in the fixture's directory.
"""

import re
from collections import Counter

import pytest

from tests.operations import test_upgrading as upgrading
from tests.operations.hosts import NAMES, running_site
from tests.operations.installed_cluster import HEALTH, WITH_ZOOKEEPER, InstalledCluster
from tests.operations.pages import page_text
from tests.site.page_index import SECTIONS, pages_of
from tests.site.test_commands_are_run import RUN
from tests.support.crashes import ENDED, WAITS
from tests.support.platforms import linux_only
from tests.support.polling import eventually

pytestmark = [linux_only("namespaces"), pytest.mark.timeout(1800)]

INSTALL = "bash $FILES/install.sh"
ORDERS = [str(each) for each in range(50)]
# Fifty partitions of each internal topic would only make every move slower.
OWN_SETTINGS = (
    "offsets.topic.num.partitions=3 transaction.state.log.num.partitions=3 group.initial.rebalance.delay.ms=0"
)


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    with running_site(tmp_path_factory.mktemp("hosts")) as site:
        cluster = InstalledCluster(site, NAMES)
        cluster.follow(page_text("installation.md", r"[23]\."), only=[0])
        for number in (1, 2):
            cluster.copy_software(number)
        cluster.follow(page_text("installation.md", r"3\."), only=[1, 2])
        for host in cluster.hosts.values():
            host.exports.clear()  # as after a new login
            host.shell(f"printf '%s\\n' {OWN_SETTINGS} >> /etc/odradek/$ID.properties")
        cluster.follow(page_text("installation.md", r"[4-9]\."))
        cluster.hosts[0].exports.clear()  # the runbooks must also work with the machine's certificate
        cluster.shell("odradek topics create orders --replica-assignment 0:1:2,1:2:0")
        cluster.shell(f"seq 0 {ORDERS[-1]} | odradek produce orders")
        by_hand = {"format the disk": lambda: cluster.hosts[1].insert_disk("b", "/var/lib/odradek/1/b")}
        cluster.follow(page_text("growing-and-shrinking.md", "Adding a disk"), by_hand)
        cluster.launch_application()
        yield cluster


@pytest.fixture
def cluster(installed):
    with installed.in_use():
        yield installed
    assert [each for each in records(installed) if each.isdigit()] == sorted(ORDERS)


def records(cluster, topic="orders"):
    return sorted(cluster.shell(f"odradek consume {topic} --from-beginning -e 2>/dev/null").splitlines())


def changes(cluster, topic):
    """Counts a topic's audit lines by principal and action."""
    return Counter(re.findall(r"principal=(\S+) .* action=(\S+)", "\n".join(cluster.audit_lines(topic))))


def unit(host, name):
    return host.shell(f"systemctl show -P {name} odradek@$ID").strip()


def test_every_runbook_is_in_the_guide_and_has_a_test():
    guide = re.findall(r"^- \[.*\]\(([a-z-]+)\.md\)", page_text("README.md"), re.MULTILINE)
    [runbooks] = [entry["Runbooks"] for entry in SECTIONS["Operations"] if "Runbooks" in entry]
    assert list(pages_of(runbooks)) == [f"operations/{page}.md" for page in ("README", *guide)]
    elsewhere = {test.partition("::")[2] for test in RUN.values()}  # that module checks that they exist
    assert {f"test_{page.replace('-', '_')}" for page in guide} <= {*globals(), *elsewhere}


def test_installation(cluster):
    def ask(query):
        return cluster.shell(f"promtool query instant http://127.0.0.1:9090 '{query}'").strip().splitlines()

    def served():
        connect = "openssl s_client -connect $ADDRESS:$port -cert /etc/odradek/machine.pem 2>&1"
        serials = f"for port in 9093 2182; do {connect} | openssl x509 -noout -serial; done"
        return {serial for host in cluster.hosts.values() for serial in host.shell(serials).split()}

    cluster.application("exceed_acls")
    with cluster.as_person():
        cluster.shell(f"{HEALTH} {WITH_ZOOKEEPER}")
        cluster.shell("odradek topics create payroll && odradek topics delete payroll")
    eventually(lambda: changes(cluster, "payroll") == {("User:alice", "create"): 1, ("User:alice", "delete"): 1})
    assert "Mode" not in cluster.shell("echo srvr | openssl s_client -quiet -connect $ADDRESS:2182 || true")
    assert "already trusts" in cluster.shell("bash $FILES/certificates.sh /root/forgotten $ADDRESS", (1,))
    before = served()
    cluster.follow(page_text("installation.md", r"2\.", "Renewing"))
    assert len(served() - before) == 3
    assert not served() & before
    eventually(lambda: len(ask("up == 1")) == 3, "the scrapes")
    assert not ask('ALERTS{alertstate="firing"}[1h]')


def test_no_name_reaches_the_network_without_a_login(cluster):
    def get(address, port, path):
        request = f"printf 'GET {path} HTTP/1.0\\r\\n\\r\\n' >&3"
        return cluster.shell(f"(exec 3<>/dev/tcp/{address}/{port} && {request} && cat <&3) 2>&1 || true")

    query = """promtool query instant http://127.0.0.1:9090 'count by (instance) ({topic="orders"})'"""
    eventually(lambda: len(cluster.shell(query).strip().splitlines()) == 3, "the series of a topic")
    for address in ("$ADDRESS0", "$ADDRESS1"):
        refusal = get(address, 8080, "/metrics")
        assert " 401 " in refusal
        assert "orders" not in refusal
        assert '"status": "ready"' in get(address, 8080, "/health/ready")
    assert "Connection refused" in get("$ADDRESS0", 9090, "/api/v1/label/topic/values")


def test_other_users_can_read_no_data_and_no_secret(cluster):
    created = "/var/lib/odradek/$ID/a /var/lib/zookeeper/version-2"
    secrets = "/etc/odradek/{$ID.properties,machine.pem,metrics.password} /etc/prometheus/odradek.password"
    secrets += " /root/alice.{password,properties}"
    assert cluster.shell(f"find {created} {secrets} -perm /o=rwx") == ""


def test_full_disk(cluster):
    """Other files take two disks to their reserve of 97 MiB. The deletion of a topic must be enough for writes."""
    hosts = cluster.hosts[0], cluster.hosts[2]
    cluster.shell("odradek topics create large --replica-assignment 0:2")
    cluster.shell("head -c 60M /dev/urandom | base64 -w 500000 | odradek produce large")
    for host in hosts:
        host.shell("cd /var/lib/odradek; fallocate -l $(($(df -m --output=avail . | tail -n 1) - 90))M other")
    eventually(lambda: re.search("is full.*large", cluster.shell("odradek cluster health", (0, 1, 2))), "full disks")
    deletion, retention = page_text("full-disk.md", "Find", "Make room").replace("orders", "large").split("### Lower")
    cluster.follow(retention + deletion)
    cluster.application("advance")
    for host in hosts:
        host.shell("rm /var/lib/odradek/other")
    cluster.follow(page_text("full-disk.md", "Check"))


def test_the_script_overwrites_nothing(installed):
    host = installed.hosts[2]
    edited = "/etc/systemd/system/zookeeper.service /etc/zookeeper/zoo.cfg /etc/profile.d/odradek.sh /root/*.pem"
    host.shell(f"echo '# edited' | tee -a {edited}")
    state = f"{upgrading.KEPT} {edited}; ls -ld --full-time /opt/odradek/bin/*; pgrep -ou odradek; pgrep -ou zookeeper"
    before = host.shell(state)
    assert re.findall(r"Kept (\S+),", host.shell(INSTALL)) == edited.split()[:1]
    for mistake, message in {"ID=1": "machine 1 is", "ID=7": "this machine has", "ID=x": "must be a number"}.items():
        assert message in host.shell(f"{mistake} {INSTALL}", (1,))
    assert host.shell(state) == before


def test_the_unit_returns_after_a_signal_but_not_after_a_wrong_setting(cluster):
    for number, signal in ((1, "SIGKILL"), (2, "SIGHUP")):
        host = cluster.hosts[number]
        # A session is closed only within two thirds of its timeout, and a busy machine needs over 4 s to start.
        host.shell("echo zookeeper.session.timeout.ms=18000 >> /etc/odradek/$ID.properties")
        host.shell("systemctl restart odradek@$ID")
        cluster.shell(HEALTH)
        pid = unit(host, "MainPID")
        host.shell(f"kill -{signal} {pid}")
        eventually(lambda host=host, pid=pid: unit(host, "MainPID") not in ("0", pid), "the restart")
        cluster.application("advance")
        cluster.shell(HEALTH)
        log = host.shell(f"journalctl _SYSTEMD_INVOCATION_ID={unit(host, 'InvocationID')}")
        assert ENDED in log
        assert WAITS not in log
        host.shell("sed -i '$d' /etc/odradek/$ID.properties; systemctl restart odradek@$ID")
        cluster.shell(HEALTH)
    settings = [unit(host, each) for each in ("StartLimitIntervalUSec", "RestartUSec", "OOMPolicy")]
    assert settings == ["0", "500ms", "continue"]
    host.shell("echo broker.id=7 >> /etc/odradek/2.properties; systemctl restart odradek@2")
    eventually(lambda: unit(host, "ActiveState") == "failed", "the end of the unit")
    assert unit(host, "ExecMainStatus") == "2"
    host.shell("sed -i '$d' /etc/odradek/2.properties; systemctl start odradek@2")


def test_the_unit_waits_for_late_disks_and_writes_nothing_below_them(cluster):
    host = cluster.hosts[1]
    host.shell("mv /disks/a /disks/a.late; mv /disks/b /disks/b.late")
    host.shut_down()
    host.boot()
    for disk, path in (("a", "/var/lib/odradek"), ("b", "/var/lib/odradek/1/b")):
        message = f"The disk of {path} is not mounted"
        eventually(lambda message=message: host.shell("journalctl -b -u odradek@1").count(message) > 1, message)
        host.shell(f"chown odradek: {path}")
        assert message in host.shell(INSTALL, (1,))
        assert host.shell(f"ls -A {path}") == ""
        host.shell(f"mv /disks/{disk}.late /disks/{disk}")


def test_failed_machine(cluster):
    def isolations():
        return [
            host.shell("journalctl -u odradek@$ID").count("this broker is isolated") for host in cluster.hosts.values()
        ]

    cluster.shell("odradek elect-leaders --all")
    before = isolations()
    cluster.hosts[2].plug(False)
    cluster.application("advance")
    cluster.hosts[2].plug(True)
    assert isolations() == [before[0], before[1], before[2] + 1]


def test_rolling_restart(cluster):
    before = {unit(host, "InvocationID") for host in cluster.hosts.values()}
    cluster.follow(page_text("rolling-restart.md"))
    assert not before & {unit(host, "InvocationID") for host in cluster.hosts.values()}
    cluster.hosts[2].shell("systemctl stop zookeeper")
    assert "machine2.test:2182 does not respond" in cluster.shell(f"odradek cluster health {WITH_ZOOKEEPER}", (1, 2))
    cluster.hosts[2].shell("systemctl start zookeeper")


def test_moving_partitions(cluster):
    cluster.follow(page_text("moving-partitions.md"))


@pytest.mark.parametrize("has_room", [True, False])
def test_replacing_a_broker(cluster, has_room):
    other = r"```bash\n(?s:.*?)```\n" if has_room else r"    find .*\n"
    steps, start = re.sub(other, "", page_text("replacing-a-broker.md", "Replacing the data")).split("**3. ")
    throttle, release = page_text("replacing-a-broker.md", "Throttling").split("Remove it")
    assert cluster.follow(steps)["odradek topics describe --unavailable"] == ""
    cluster.hosts[2].shell("test ! -e /var/lib/odradek/2/a/meta.properties")
    cluster.follow(f"{throttle}**On machine 2** {start}{release}")


def test_rebuilding_a_machine(cluster):
    cluster.rebuild_machine_2()


@pytest.mark.parametrize(("disk", "path"), [("a", "/var/lib/odradek"), ("b", "/var/lib/odradek/1/b")])
def test_replacing_a_disk(cluster, disk, path):
    text = re.sub("DISK=.*", f"DISK={path}", page_text("storage-recovery.md", "A disk has failed"))
    cluster.follow(text, {"Exchange the disk": lambda: cluster.hosts[1].insert_disk(disk)})
    cluster.hosts[1].shell(f"cd /var/lib/odradek/1/b && test -d orders-0 -a -d lost+found && findmnt /disks/{disk}")


def test_storage_recovery(cluster):
    """The cluster is intact, so the remedies must change nothing. tests/cluster applies them to damage."""
    text = page_text("storage-recovery.md", "A broker has crashed", "A partition has no", "Records")
    replica = "/var/lib/odradek/0/a/orders-0"
    cluster.follow(text.replace("DIRECTORY", replica).replace(" FILE\n", f" {replica}/{0:020}.log\n"))


def test_lost_zookeeper(cluster):
    cluster.shell("odradek topics create retired && echo record | odradek produce retired")
    cluster.follow(page_text("lost-zookeeper.md", "Backing up"))
    cluster.shell("odradek topics delete retired")
    cluster.shell("odradek configs set --topic orders max.message.bytes=777777")
    cluster.follow(page_text("lost-zookeeper.md"))
    assert "777777" not in cluster.shell("odradek topics describe orders")
    assert "without ZooKeeper" in records(cluster)
    for host in cluster.hosts.values():
        host.shell("test -d /var/lib/zookeeper/version-2.~1~")


def test_backup_and_restore(installed):
    installed.follow(page_text("backup-and-restore.md"))
    assert records(installed, "orders-again") == records(installed)


def test_growing_and_shrinking(cluster):
    host = cluster.add_host(3)
    cluster.copy_software(3)
    cluster.follow(page_text("growing-and-shrinking.md", "Adding a broker"))
    host.shell("ls /var/lib/odradek/3/a/*/*.log && test ! -e /etc/zookeeper/zoo.cfg")
    cluster.follow(page_text("growing-and-shrinking.md", "Removing"))
    host.shut_down()
    host.boot()
    assert unit(host, "ActiveState") == "inactive"
    cluster.hosts.pop(3).destroy()


def test_processes(cluster):
    def open_ports():
        for host in cluster.hosts.values():
            for port, origin in ((9192, "Applications and machines"), (9193, "machines"), (8180, "Prometheus")):
                cluster.open_ports(host, port, origin)

    cluster.follow(page_text("processes.md", "Adding"), {"9192, 9193 and 8180": open_ports})
    brokers = [str(each["broker"]) for each in cluster.json("odradek brokers list")]
    assert len(brokers) == 6
    with cluster.as_person():
        cluster.shell(f"odradek topics create spread --replica-assignment {','.join(brokers)}")
        cluster.shell("for each in {0..5}; do echo record | odradek produce spread -p $each; done")
        cluster.shell("odradek delete-records spread:{0..5}:-1 && odradek topics delete spread")
    eventually(lambda: changes(cluster, "spread")["User:alice", "delete-records"] == 6, "a line of each broker")
    cluster.application("advance")
    cluster.follow(page_text("processes.md", "Removing"))
    assert len(cluster.json("odradek brokers list")) == 3
