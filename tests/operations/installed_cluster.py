"""Follows the installation page on three machines, and runs a transactional application through failures.

`test_installation.py` runs this program in namespaces of its own, with a directory that has Odradek's dependencies.
"""

import re
import signal
import sys
import threading
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaException, Producer

from tests.campaign import isolation
from tests.campaign.network import HUB, Network
from tests.cluster.eos_worker import persist
from tests.operations.hosts import FILES, Host, mount, run, settings_in
from tests.operations.test_monitoring import ask
from tests.support.crashes import ENDED, WAITS
from tests.support.polling import eventually

PAGE = FILES.with_suffix(".md").read_text().replace("\\\n", "").replace("10.0.0.", "10.77.0.")
STEPS = {int(number): text for number, text in re.findall(r"^## (\d+)\.(.*?)(?=^## )", PAGE, re.MULTILINE | re.DOTALL)}
TOPIC, PARTITIONS = "shop-orders", 6
HEALTH = "odradek cluster health --brokers 3 --wait-ms 120000 --skew-warning 100"


def block(language):
    return re.search(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)[1]


def follow(step, hosts):
    print(f"step {step}", flush=True)
    type_commands(STEPS[step], hosts)


def type_commands(text, hosts):
    for host in hosts if "**On each machine" in text else hosts[:1]:
        for line in re.findall(r"^    (.*)", text, re.MULTILINE):
            host.type(line)


def open_ports(network, number):
    machines = ",".join(map(network.host, range(3)))
    sources = {"Applications": HUB, "Operators": HUB, "The three machines": machines, "Prometheus": network.host(0)}
    rows = re.findall(r"^\| ([\d, ]+) \| (.*?) \|", STEPS[1], re.MULTILINE)
    rule = [*network.prefix(number), "iptables", "-w", "-A", "INPUT", "-i", "eth0", "-p", "tcp", "--syn"]
    for ports, source in rows:
        for port in ports.split(", "):
            run(*rule, "-s", sources[source], "--dport", port, "-j", "ACCEPT")
    run(*rule, "-j", "DROP")


def install(directory, network):
    """The software is installed once, since that step is the same on all machines."""
    image = Host(directory / "image")
    mount(image.root / "srv/wheels", "--bind", directory / "wheels")
    image.type("export PIP_NO_INDEX=1 PIP_FIND_LINKS=/srv/wheels")
    follow(2, [image])
    run("umount", "--recursive", image.root)
    hosts = [Host(directory / f"machine-{number}", network.prefix(number), image) for number in range(3)]
    for number, host in enumerate(hosts):
        open_ports(network, number)
        host.peers = {network.host(at): each for at, each in enumerate(hosts)}
        host.type(block("sh").replace("ID=0 ADDRESS=$ADDRESS0", f"ID={number} ADDRESS=$ADDRESS{number}"))
    for step in range(3, max(STEPS) + 1):
        follow(step, hosts)
    return hosts


class Application:
    """Each transaction writes its number to every partition. Every fifth is aborted."""

    def __init__(self, host):
        self.settings = settings_in(block("properties")) | {
            "ssl.ca.location": str(host.root / "root/ca.pem"),
            "sasl.password": (host.root / "root/shop.password").read_text().strip(),
            "log_level": 0,
        }
        self._committed, self._stopping = [], threading.Event()
        self._writer = threading.Thread(target=self._write, daemon=True)
        self._writer.start()

    def _write(self):
        # A request to a machine that is cut off is repeated only after the socket's timeout.
        producer = Producer(self.settings | {"transactional.id": "shop-writer", "socket.timeout.ms": 15_000})
        persist(lambda: producer.init_transactions(30))
        number = 0
        while not self._stopping.wait(0.2):
            number += 1
            producer.begin_transaction()
            try:
                for partition in range(PARTITIONS):
                    producer.produce(TOPIC, str(number), partition=partition)
                producer.flush()
                if number % 5:
                    persist(lambda: producer.commit_transaction(30))
                    self._committed.append(number)
                    continue
            except KafkaException as raised:
                if not raised.args[0].txn_requires_abort():
                    raise
            persist(lambda: producer.abort_transaction(30))

    def advance(self):
        wanted = len(self._committed) + 5
        eventually(lambda: len(self._committed) >= wanted or not self._writer.is_alive(), "commits")
        assert self._writer.is_alive()

    def verify(self):
        self._stopping.set()
        self._writer.join()
        read, ended = {each: [] for each in range(PARTITIONS)}, set()
        options = {"group.id": "shop-check", "auto.offset.reset": "earliest", "enable.partition.eof": True}

        def has_all():
            for each in consumer.consume(10_000, 0.2):
                if not each.error():
                    read[each.partition()].append(int(each.value()))
                elif each.error().name() == "_PARTITION_EOF" and self._committed[-1] in read[each.partition()]:
                    ended.add(each.partition())
            return len(ended) == PARTITIONS

        with closing(Consumer(self.settings | options | {"enable.auto.commit": False})) as consumer:
            consumer.subscribe([TOPIC])
            eventually(has_all, lambda: read)
        assert list(read.values()) == [self._committed] * PARTITIONS, (read, self._committed)
        print(f"{len(self._committed)} transactions were read exactly once", flush=True)


def await_zookeeper(host):
    check = re.search("echo srvr.*", STEPS[7])[0]
    eventually(lambda: host.shell(f"{check} || sleep 1"), "ZooKeeper's role")


def check_refusals(hosts, settings):
    with pytest.raises(KafkaException, match="TRANSACTIONAL_ID_AUTHORIZATION_FAILED"):
        Producer(settings | {"transactional.id": "another"}).init_transactions(60)
    assert "Mode" not in hosts[0].shell("echo srvr | openssl s_client -quiet -connect $ADDRESS:2182 || true")


def renew_and_restart(hosts, application, prometheus):
    assert "already trusts" in hosts[0].shell("bash $FILES/certificates.sh /root/forgotten $ADDRESS 2>&1 || true")
    follow(3, hosts)
    follow(4, hosts)
    for host in hosts:
        host.type("systemctl restart zookeeper")
        host.type("systemctl restart odradek@$ID")
        host.type(HEALTH)
        await_zookeeper(host)
        application.advance()
    eventually(lambda: len(ask(prometheus, "up == 1")) == 3, "the scrapes")
    assert not (fired := ask(prometheus, 'ALERTS{alertstate="firing"}[1h]')), fired


def restore(hosts):
    hosts[0].type("systemctl start zookeeper-backup")
    for text in re.split(r"(?=\*\*On )", PAGE.partition("## Restoring the ensemble")[2])[1:]:
        if "prints a role" in text:
            await_zookeeper(hosts[0])
        type_commands(text, hosts)
    assert all((host.root / "var/lib/zookeeper/version-2.~1~").is_dir() for host in hosts)
    hosts[0].type(HEALTH)


def main(directory):
    assert not isolation.missing(), isolation.missing()
    network = Network(3)
    hosts = install(directory, network)
    application = Application(hosts[0])
    application.advance()
    check_refusals(hosts, application.settings)
    renew_and_restart(hosts, application, f"http://{network.host(0)}:9090")

    print("a process is killed", flush=True)
    broker = hosts[1].services["odradek@1"]
    broker.process.signal(signal.SIGKILL)
    application.advance()
    hosts[0].type(HEALTH)
    assert ENDED in broker.log.read_text()
    assert WAITS not in broker.log.read_text()

    print("a machine is cut off", flush=True)
    network.drop(2, network.rules("both"))
    application.advance()
    network.mend(2, network.rules("both"))
    hosts[0].type(HEALTH)
    application.advance()
    application.verify()

    print("ZooKeeper is restored", flush=True)
    restore(hosts)
    application.verify()

    hosts[2].type("echo broker.id=7 >> /etc/odradek/2.properties")
    hosts[2].type("systemctl restart odradek@2")
    broker = hosts[2].services["odradek@2"]
    eventually(lambda: not broker.manager.is_alive(), "the end of the unit")
    assert broker.process.poll() == 2


if __name__ == "__main__":
    main(Path(sys.argv[1]))
