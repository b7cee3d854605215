"""An operator who follows the manual on real hosts, while an application uses the cluster."""

import json
import re
import subprocess
import sys
import time
from contextlib import contextmanager

from tests.operations import images
from tests.operations.hosts import HUB, NAMES, Host, settings_in
from tests.operations.pages import blocks_in, exit_codes, fenced, page_text
from tests.support.paths import ROOT
from tests.support.polling import eventually

HEALTH = "odradek cluster health --wait-ms 120000"
WITH_ZOOKEEPER = "--zookeeper-config /etc/odradek/$ID.properties"
_SOURCES = {"Applications": HUB, "Operators": HUB, "Prometheus": next(iter(NAMES))}


class InstalledCluster:
    """Three hosts with the variables and the firewall of the installation page in `source`.

    `names` replace the example addresses in all commands.
    """

    def __init__(self, site, names, source=ROOT):
        self.site, self.hosts, self._names = site, {}, names
        self._page = page_text("installation.md", source=source)
        for number in range(3):
            own = f"ID={number} ADDRESS=$ADDRESS{number}"
            variables = fenced(self._page, "sh").replace("ID=0 ADDRESS=$ADDRESS0", own)
            self.add_host(number, source).shell(self._named(variables))

    def _named(self, text):
        return re.sub(r"10\.0\.0\.\d+", lambda found: self._names.get(found[0], found[0]), text)

    def add_host(self, number, source=ROOT):
        host = self.hosts[number] = Host(self.site, number, images.with_packages(), source)
        host.iptables("-A INPUT -i eth0 -p tcp --syn ! --dport 22 -j DROP")
        for ports, origin in re.findall(r"^\| ([\d, ]+) \| (.*?) \|", self._page, re.MULTILINE):
            self.open_ports(host, ports.replace(" ", ""), origin)
        return host

    def open_ports(self, host, ports, origin):
        addresses = ",".join(
            ",".join(NAMES) if it.endswith("machines") else _SOURCES[it] for it in origin.split(" and ")
        )
        host.iptables(f"-I INPUT -p tcp -s {addresses} -m multiport --dports {ports} -j ACCEPT")

    def copy_software(self, number):
        """Saves building on this machine what machine 0 has built."""
        first, other = (self.hosts[each].directory / "root" for each in (0, number))
        self.site.shell(f"cd {first}; cp -a --parents opt/odradek usr/local/bin/odradek {other}")

    def follow(self, text, by_hand=None, only=None):
        """Runs the commands of `text`, or `only` those of some machines, and returns what each has printed last.

        `by_hand` maps phrases of the prose to functions that do what it asks for, before the next block.
        """
        pending, printed = dict(by_hand or {}), {}
        for block in blocks_in(self._named(text)):
            for phrase in [each for each in pending if each in block.introduction]:
                pending.pop(phrase)()
            for number in (each for each in block.machines if only is None or each in only):
                for line in block.lines:
                    print(f"{time.strftime('%X')} machine{number}# {line}", flush=True)
                    printed[line] = self.hosts[number].shell(line, exit_codes(line))
                    print(printed[line][-2000:], end="", flush=True)
                    assert "Traceback" not in printed[line]
        assert printed
        assert not pending, pending
        return printed

    def shell(self, line, codes=(0,)):
        return self.hosts[0].shell(line, codes)

    def json(self, line):
        return json.loads(self.shell(f"{line} --json 2>/dev/null"))

    @contextmanager
    def as_person(self):
        """Machine 0 switches to the login that the installation page has created."""
        exports = self.hosts[0].exports
        before = list(exports)
        exports += re.findall(r"^    (export ODRADEK_.*)", self._page, re.MULTILINE)
        try:
            yield
        finally:
            exports[:] = before

    def audit_lines(self, topic):
        """Searches all machines for the changes of a topic, as the installation page says."""
        [search] = re.findall(r"^    (journalctl .*)", self._page.replace("shop-orders", topic), re.MULTILINE)
        return [line for host in self.hosts.values() for line in host.shell(search, exit_codes(search)).splitlines()]

    def rebuild_machine_2(self):
        """Loses the machine, and follows the runbook."""

        def prepare():
            self.add_host(2)
            self.copy_software(2)

        myid = self.hosts[2].shell("cat /var/lib/zookeeper/myid")
        self.hosts.pop(2).destroy()
        self.application("advance")
        eventually(lambda: "not running: 2" in self.shell("odradek cluster health", (1, 2)), "the end of the session")
        printed = self.follow(page_text("replacing-a-broker.md", "Rebuilding"), {"Prepare the new machine": prepare})
        assert printed["odradek topics describe --unavailable"] == ""
        assert self.hosts[2].shell("cat /var/lib/zookeeper/myid") == myid

    def launch_application(self):
        ca = self.site.directory / "ca.pem"
        ca.write_text(self.shell("cat /root/ca.pem"))
        settings = settings_in(self._named(fenced(self._page, "properties")))
        settings |= {"ssl.ca.location": str(ca), "sasl.password": self.shell("cat /root/shop.password").strip()}
        command = [*self.site.prefix, sys.executable, "-m", "tests.operations.application", json.dumps(settings)]
        self._application = self.site.stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )

    def application(self, method):
        print(method, file=self._application.stdin, flush=True)
        assert self._application.stdout.readline() == f"{method}\n", "the application has failed"

    @contextmanager
    def in_use(self):
        """Afterwards, the cluster must be healthy, and have every transaction that was ever committed."""
        try:
            self.application("start")
            yield self
            self.application("verify")
            self.shell(f"{HEALTH} {WITH_ZOOKEEPER}")
        finally:
            for number, host in self.hosts.items():
                (self.site.directory / f"journal-{number}.log").write_text(host.shell("journalctl"))
