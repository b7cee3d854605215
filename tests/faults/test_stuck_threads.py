"""A broker with a stuck ZooKeeper or controller thread fails its liveness check, logs stacks and obeys SIGTERM."""

import contextlib
import http.client
import json
import sys

import pytest

from odradek.dev.ports import free_ports
from odradek.timer.polling import wait_until
from tests.support import wire
from tests.support.cluster import CLOCK, HOST, Cluster
from tests.support.proxy import Proxy
from tests.support.zookeeper import zookeeper_client

TIMEOUT_MS = 3000
BLOCKED_IN = {
    "controller-event-thread": "odradek.controller.events.manager:Event.process",
    "zk-connection-thread": "odradek.controller.zk.kazoo.connection:FailoverConnection._read_watch_event",
    "zk-watch-thread": "odradek.controller.zk.kazoo.handlers:HandlerTable.fire",
}


@pytest.fixture
def new_cluster(tmp_path):
    with contextlib.ExitStack() as stack:

        def create(connect, blocked_in=None):
            settings = {"odradek.http.port": str(free_ports(1)[0]), "odradek.stuck.thread.timeout.ms": str(TIMEOUT_MS)}
            cluster = Cluster(["odradek"], tmp_path, connect, settings)
            stack.callback(cluster.kill)
            if blocked_in:
                wrapper = [sys.executable, "-m", "tests.support.stuck_broker"]
                cluster.brokers[0].prefix = [*wrapper, blocked_in, str(tmp_path / "trigger")]
            return cluster

        yield create


def health(broker, check):
    with contextlib.closing(http.client.HTTPConnection(HOST, int(broker.settings["odradek.http.port"]), 30)) as client:
        client.request("GET", f"/health/{check}")
        response = client.getresponse()
        return response.status, json.load(response)


@pytest.mark.parametrize("thread", BLOCKED_IN)
def test_a_stuck_thread_is_reported_and_the_broker_still_stops_cleanly(new_cluster, chroot, tmp_path, thread):
    cluster = new_cluster(chroot, BLOCKED_IN[thread])
    cluster.start()
    (broker,) = cluster.brokers
    assert wire.produce(broker, cluster.create_topic(), wire.batch([b"kept"])).error_code == 0
    assert health(broker, "live") == (200, {"status": "live"})

    (tmp_path / "trigger").touch()
    with zookeeper_client(chroot) as client:
        client.create("/admin/delete_topics/an-event-for-the-controller")
    assert wait_until(lambda: thread in health(broker, "live")[1].get("problem", ""), CLOCK, 60_000)
    assert (health(broker, "live")[0], health(broker, "ready")[0]) == (503, 503)

    assert broker.stop() == 0
    assert "in blocked_by_the_test" in broker.log_file.read_text()
    assert (broker.data / ".kafka_cleanshutdown").exists()


def test_a_broker_that_is_stuck_while_it_starts_exits_on_sigterm(new_cluster, chroot, tmp_path):
    (broker,) = new_cluster(chroot, "odradek.controller.zk.kazoo.watches:Watches.add").brokers
    trigger = tmp_path / "trigger"
    trigger.touch()
    broker.start()
    assert wait_until(lambda: bool(trigger.read_text()), CLOCK, 60_000)
    assert broker.stop() == 1
    assert "without a clean shutdown" in broker.log_file.read_text()


def test_a_broker_without_zookeeper_is_live_but_not_ready(new_cluster, zookeeper, chroot):
    with contextlib.closing(Proxy(zookeeper)) as proxy:
        cluster = new_cluster(chroot.replace(zookeeper, proxy.address))
        cluster.start()
        (broker,) = cluster.brokers
        proxy.cut()
        assert wait_until(lambda: health(broker, "ready")[0] == 503, CLOCK, 60_000)
        assert not wait_until(lambda: health(broker, "live")[0] != 200, CLOCK, 2 * TIMEOUT_MS)
        proxy.resume()
        assert wait_until(lambda: health(broker, "ready")[0] == 200, CLOCK, 60_000)


def test_a_start_that_has_lost_zookeeper_exits_on_sigterm(new_cluster, zookeeper, chroot):
    with contextlib.closing(Proxy(zookeeper)) as proxy, zookeeper_client(zookeeper) as client:
        root = chroot.removeprefix(zookeeper)
        client.create(
            f"{root}/brokers/ids/0", b'{"version":1,"host":"old","port":1,"jmx_port":-1}', ephemeral=True, makepath=True
        )
        (broker,) = new_cluster(proxy.address + root).brokers
        broker.start()
        assert wait_until(lambda: "s for that session to expire" in broker.log_tail(), CLOCK, 60_000)
        proxy.cut()
        assert wait_until(lambda: "Connection to ZooKeeper" in broker.log_tail(), CLOCK, 60_000)
        assert not wait_until(lambda: not broker.process.is_running, CLOCK, 2000)
        assert broker.stop() == 0
