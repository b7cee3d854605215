"""Two brokers get each other's address, as containers do, while their names still lead to the old ones."""

from odradek.dev.ports import free_ports
from tests.support import wire
from tests.support.cluster import HOST, Cluster
from tests.support.commands import run
from tests.support.polling import eventually
from tests.support.proxy import Proxy
from tests.support.replication import log_content, wait_in_sync


class Name(Proxy):
    """What a broker advertises to the others. As with DNS, a change concerns only new connections."""

    is_used = False

    def resolve_to(self, port):
        self._target = HOST, port

    def _forward(self, data, source, sink):
        super()._forward(data, source, sink)
        self.is_used |= source.getpeername() == self._target


def listen(broker, port, name):
    broker.settings |= {
        "listeners": f"PLAINTEXT://{broker.address},PEERS://{HOST}:{port}",
        "advertised.listeners": f"PLAINTEXT://{broker.address},PEERS://{name.address}",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,PEERS:PLAINTEXT",
        "inter.broker.listener.name": "PEERS",
    }


def test_a_broker_keeps_its_replica_when_the_other_one_loses_its_own(tmp_path, chroot, request):
    cluster = Cluster(["odradek"] * 3, tmp_path, chroot)
    request.addfinalizer(cluster.kill)
    controller, kept, drained = cluster.brokers
    ports = dict(zip(cluster.brokers, free_ports(3), strict=True))
    names = {broker: Name(f"{HOST}:{port}") for broker, port in ports.items()}
    for broker, name in names.items():
        request.addfinalizer(name.close)
        listen(broker, ports[broker], name)
        broker.start()
        cluster.wait_ready()
    topic = cluster.create_topic(None, [[0, 1, 2]])
    assert not wire.produce(controller, topic, wire.batch([b"before"])).error_code

    assert (kept.stop(), drained.stop()) == (0, 0)
    ports[kept], ports[drained] = ports[drained], ports[kept]
    # The second has the newer broker epoch, so the first would take the requests that are meant for it.
    for broker in (kept, drained):
        names[broker].is_used = False
        listen(broker, ports[broker], names[broker])
        broker.start()
        broker.wait_listening()
    eventually(lambda: names[kept].is_used and names[drained].is_used, "a response through each outdated name")
    for broker, name in names.items():
        name.resolve_to(ports[broker])

    plan = tmp_path / "plan.json"
    plan.write_text(f'{{"version":1,"partitions":[{{"topic":"{topic}","partition":0,"replicas":[0,1]}}]}}')
    assert run("reassign", "execute", str(plan), "-b", controller.address).code == 0

    def holders():
        return [each.broker_id for each in cluster.brokers if (each.data / f"{topic}-0").exists()]

    eventually(lambda: len(holders()) < 3, "the deletion of a replica")
    assert holders() == [0, 1]
    wait_in_sync(cluster, topic, replicas=[0, 1])
    assert wire.produce(controller, topic, wire.batch([b"after"])).base_offset == 1
    assert log_content(kept, topic, 0) == log_content(controller, topic, 0)
    for meant, reached in ((1, 2), (2, 1)):
        assert controller.log_file.read_text().count(f"of broker {meant} leads to broker {reached}, so it") == 1
