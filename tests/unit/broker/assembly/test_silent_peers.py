"""Each kind of call to another broker ends when it is no longer wanted, at whichever step that broker fell silent."""

import socket
import ssl
import threading
from concurrent.futures import Future
from contextlib import ExitStack, closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from odradek.broker.assembly.coordinators.transactions import PeerConnections
from odradek.broker.assembly.replication import make_replica_manager
from odradek.broker.cluster.controller_channel import ControllerChannel, connector
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.replication.waiting.action_queue import ActionQueue
from odradek.controller.channel.manager import ChannelManager
from odradek.controller.channel.manager import connector as broker_connector
from odradek.network.client.connection import RequestTimedOut
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.messages.api_versions import ApiVersionsRequest
from odradek.network.protocol.messages.update_metadata import (
    UpdateMetadataBroker,
    UpdateMetadataEndpoint,
    UpdateMetadataRequest,
)
from odradek.network.sasl.login import login_wrapper
from odradek.network.socket_wrappers import ConnectionFailed
from odradek.network.tls.client import tls_wrapper
from odradek.reporting.metrics import NULL_METRICS
from odradek.timer.worker import Workers
from tests.support.cluster import CLOCK, HOST
from tests.support.platforms import linux_only
from tests.support.polling import eventually, is_readable
from tests.unit.broker.harness import LeadingBroker

FOREVER_MS = 600_000
WAIT_S = 8  # below the shortest timeout that cannot be configured
UNINTERRUPTIBLE = "lookup", "credentials"
STEPS = *UNINTERRUPTIBLE, pytest.param("connect", marks=linux_only("/proc/net/tcp")), "tls", "login", "response"


def aside(call, *arguments):
    future = Future()

    def run():
        try:
            future.set_result(call(*arguments))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


class Site:
    """Broker 1 calls broker 2, which is the controller and falls silent at `step`. Broker 3 only listens."""

    def __init__(self, step, directory, monkeypatch, stack):
        self.step, self.stack, self.reached, self.released = step, stack, threading.Event(), threading.Event()
        stack.callback(self.released.set)
        backlogs = {2: 0 if step == "connect" else 64, 3: 64}
        self.servers = {n: stack.enter_context(socket.create_server((HOST, 0), backlog=backlogs[n])) for n in backlogs}
        self.ports = {number: server.getsockname()[1] for number, server in self.servers.items()}
        if step == "connect":  # with a full backlog, Linux drops further handshakes
            stack.enter_context(socket.create_connection((HOST, self.ports[2])))
        self.wrap = {
            "tls": tls_wrapper(lambda: ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)),
            "credentials": login_wrapper(self._hang, "test", CLOCK),
            "login": login_wrapper(lambda host: SimpleNamespace(name="PLAIN"), "test", CLOCK),
        }.get(step)
        look_up = socket.getaddrinfo

        def getaddrinfo(host, port, **options):
            if port == self.ports[2]:
                self.reached.set()
                if step == "lookup" and not self.released.is_set():
                    self._hang(host)
            return look_up(host, port, **options)

        monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
        timeouts = dict.fromkeys(("request.timeout.ms", "replica.socket.timeout.ms"), str(FOREVER_MS))
        self.config = KafkaConfig({"broker.id": "1", "zookeeper.connect": "none", **timeouts})
        self.broker = LeadingBroker(directory)
        self.broker.obey(2, [1, 2], 1)
        self.cache = self.broker.cache
        self.alive(2, 3)
        self._threads = set(threading.enumerate())

    def _hang(self, host):
        self.released.wait()
        raise OSError("no response")

    def alive(self, *brokers):
        """The first is the controller."""
        endpoints = {n: [UpdateMetadataEndpoint(host=HOST, port=self.ports[n], listener="PLAINTEXT")] for n in brokers}
        live = [UpdateMetadataBroker(id=number, endpoints=each) for number, each in endpoints.items()]
        self.cache.update(UpdateMetadataRequest(controller_id=brokers[0], live_brokers=live), 8)

    def wait_stuck(self):
        assert self.reached.wait(WAIT_S)
        if self.step not in ("lookup", "connect"):
            assert is_readable(self.servers[2], WAIT_S)
            accepted = self.stack.enter_context(self.servers[2].accept()[0])
            assert self.step == "credentials" or is_readable(accepted, WAIT_S)
        elif self.step == "connect":
            connecting = f":{self.ports[2]:04X} 02 "
            eventually(lambda: connecting in Path("/proc/net/tcp").read_text())

    def threads(self):
        names = (each.name for each in threading.enumerate() if each not in self._threads)
        return [name for name in names if name.startswith(("ReplicaFetcher", "Controller-", "connect-"))]

    def wait_threads_ended(self):
        left = [f"connect-{HOST}:{self.ports[2]}"] * (self.step in UNINTERRUPTIBLE)
        eventually(lambda: self.threads() == left, lambda: str(self.threads()), WAIT_S)

    def replicas(self):
        manager = make_replica_manager(
            self.config, clock=CLOCK, scheduler=self.broker.scheduler, log_manager=self.broker.manager.log_manager,
            metadata_cache=self.cache, metrics=NULL_METRICS, action_queue=ActionQueue(), zk=None, channel=None,
            broker_epoch=lambda: 1, workers=Workers(), wrap=self.wrap,
        )  # fmt: skip
        self.stack.callback(manager.delayed.shutdown)
        self.broker.manager = manager
        return manager

    def connections(self):
        security = SimpleNamespace(inter_broker=self.wrap)
        context = SimpleNamespace(
            config=self.config, metadata_cache=self.cache, clock=CLOCK, peer_security=security, peer_check=None
        )
        return self.stack.enter_context(closing(PeerConnections(context, "test")))


@pytest.fixture(params=STEPS)
def site(request, tmp_path, monkeypatch):
    with ExitStack() as stack:
        yield Site(request.param, tmp_path, monkeypatch, stack)


def test_a_follower_becomes_the_leader(site):
    site.replicas()
    site.broker.obey(2, [1, 2], 2)
    site.wait_stuck()
    aside(site.broker.lead, [1], 3).result(WAIT_S)
    assert site.broker.partition.is_leader
    site.wait_threads_ended()


@pytest.mark.parametrize("site", ["lookup"], indirect=True)
def test_threads_that_were_left_behind_do_not_pile_up(site, caplog):
    caplog.set_level("INFO")
    site.replicas()
    for epoch in range(2, 22, 2):
        site.reached.clear()
        caplog.clear()
        site.broker.obey(2, [1, 2], epoch)
        eventually(lambda: site.reached.is_set() or "still hang" in caplog.text)
        aside(site.broker.lead, [1], epoch + 1).result(WAIT_S)
    eventually(lambda: len(site.threads()) == 4, lambda: str(site.threads()))
    site.released.set()
    eventually(lambda: not site.threads())
    site.broker.obey(2, [1, 2], 22)
    assert is_readable(site.servers[2], WAIT_S)
    site.broker.lead([1], 23)


def test_the_controllers_thread_ends_with_the_brokers_registration(site):
    config = SimpleNamespace(broker_id=1, control_listener="PLAINTEXT")
    config.controller_socket_timeout_ms = config.request_timeout_ms = FOREVER_MS
    channels = ChannelManager(1, broker_connector(config, CLOCK, site.wrap), CLOCK)
    channels.add_broker(SimpleNamespace(id=2, endpoint=lambda listener: site.cache.broker_node(2, listener)))
    channels.send(2, ApiVersionsRequest(), 0, None)
    site.wait_stuck()
    channels.remove_broker(2)
    site.wait_threads_ended()


def test_a_request_goes_to_the_next_controller(site):
    channel = ControllerChannel("test", site.cache, "PLAINTEXT", CLOCK, connector("1", CLOCK, FOREVER_MS, site.wrap))
    site.stack.callback(channel.shutdown)
    channel.start()
    channel.send(ApiKey.API_VERSIONS, lambda version: ApiVersionsRequest(), pytest.fail)
    site.wait_stuck()
    site.alive(3, 2)
    assert is_readable(site.servers[3], WAIT_S)


@pytest.mark.parametrize("cause", ["the peer leaves", "this broker stops"])
@pytest.mark.parametrize("caller", ["coordinator", "repair"])
def test_a_call_fails_at_once(site, caller, cause):
    if caller == "repair":
        partition, peers = site.broker.partition, site.replicas().peers
        call = aside(peers.summary, partition, 2)
    else:
        peers = site.connections()
        call = aside(peers.call, 2, ApiVersionsRequest(), 0)
    site.wait_stuck()
    if cause == "the peer leaves":
        site.alive(3)
    else:
        peers.close()
    assert isinstance(call.exception(WAIT_S), ConnectionFailed)
    site.wait_threads_ended()


def test_the_timeout_of_a_request_for_lag_covers_every_step(site):
    peers = site.connections()
    call = aside(lambda: peers.get(2).call(ApiVersionsRequest(), 0, 20))
    assert isinstance(call.exception(WAIT_S), RequestTimedOut)


@pytest.mark.parametrize("site", ["response"], indirect=True)
def test_other_changes_of_the_metadata_leave_a_connection_open(site):
    connection = site.connections().get(2)
    connection.send_request(ApiVersionsRequest(), 0)
    site.alive(3, 2)
    site.alive(2)
    assert not connection.closed
