"""A change of a listener's PLAIN users holds at once, unless it would lock the brokers out of each other."""

import pytest

from odradek.dev.ports import free_ports
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from tests.cluster.test_deleted_credentials import Browser, attempt, is_served, log_in
from tests.support import wire
from tests.support.cluster import Cluster
from tests.support.polling import eventually
from tests.support.sasl import LISTENER, jaas, logged_in, sasl_settings

KEY = f"listener.name.{LISTENER.lower()}.plain.sasl.jaas.config"


def module(login, *users, **passwords):
    """Whoever is not given a password has NAME-secret."""
    known = {name: f"{name}-secret" for name in users} | passwords
    options = {f"user_{name}": password for name, password in known.items()}
    return jaas("PLAIN", username=login, password=known.get(login, f"{login}-secret"), **options)


@pytest.fixture(scope="module")
def running(zookeeper, tmp_path_factory):
    cluster = Cluster(["odradek"] * 2, tmp_path_factory.mktemp("plain"), f"{zookeeper}/plain-users")
    ports = iter(free_ports(4))
    for broker in cluster.brokers:
        more = {"odradek.http.port": str(next(ports)), "odradek.console.listener": LISTENER}
        more |= {"inter.broker.listener.name": LISTENER, "sasl.mechanism.inter.broker.protocol": "PLAIN"}
        broker.settings |= sasl_settings(broker.port, next(ports), **more, **{"password.encoder.secret": "hidden"})
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


@pytest.fixture
def cluster(running):
    yield running
    assert change(running, 0, None) is None


def request(number, text):
    config = AlterableConfig(name=KEY, config_operation=int(text is None), value=text)
    resource = AlterConfigsResource(resource_type=4, resource_name=str(number), configs=[config])
    return IncrementalAlterConfigsRequest(resources=[resource])


def change(cluster, number, text):
    """Returns the reason of a refusal."""
    with cluster.client() as client:
        (result,) = client.call_broker(number, request(number, text)).responses
    assert result.error_code in (ErrorCode.NONE, ErrorCode.INVALID_REQUEST)
    assert "-secret" not in (result.error_message or "")
    return result.error_message if result.error_code else None


def test_a_removed_user_is_out_at_once_and_a_new_password_closes_nothing(cluster):
    broker = cluster.brokers[0]
    browsers = Browser(broker, "alice"), Browser(broker, "bob")
    with log_in(broker, "alice", "PLAIN") as alice, log_in(broker, "bob", "PLAIN") as bob:
        assert change(cluster, 0, module("admin", "admin", "carol", bob="rotated")) is None
        for user in ("alice", "bob"):
            assert attempt(broker, "PLAIN", username=user, password=f"{user}-secret") is None
        for user, password in (("bob", "rotated"), ("carol", "carol-secret")):
            logged_in(broker, "PLAIN", {"username": user, "password": password}).close()
        eventually(lambda: not is_served(alice))
        assert (is_served(bob), [each.is_in() for each in browsers]) == (True, [False, True])


def test_a_user_who_removes_itself_gets_the_response(cluster):
    with log_in(cluster.brokers[0], "alice", "PLAIN") as alice:
        assert [each.error_code for each in alice.call(request(0, module("admin", "admin")), 1).responses] == [0]
        eventually(lambda: not is_served(alice))


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (module("admin", "alice"), "broker 0 logs in as 'admin'"),
        (module("admin", admin="rotated"), "broker 1 logs in as 'admin'"),
        (module("next", "next"), "broker 1 logs in as 'admin'"),
        (module("next", "admin", "next"), "broker 1 does not accept"),
        (jaas("PLAIN", user_admin="admin-secret"), "username"),
        ("alice-secret", KEY),
    ],
    ids=["removed", "new password", "replaced", "unknown to the peer", "no login", "malformed"],
)
def test_a_change_that_would_lock_brokers_out_is_refused(cluster, text, said):
    assert said in change(cluster, 0, text)
    log_in(cluster.brokers[0], "alice", "PLAIN").close()


def test_the_brokers_user_is_replaced_step_by_step(running):
    """It is the last test of the cluster."""
    for number in (0, 1):
        assert change(running, number, module("admin", "admin", "next")) is None
    assert change(running, 0, module("next", "admin", "next")) is None
    assert "broker 1 logs in as 'admin'" in change(running, 0, module("next", "next"))
    assert "broker 0 logs in as 'next'" in change(running, 1, module("admin", "admin"))
    for number in (1, 0):
        assert change(running, number, module("next", "next")) is None
    running.create_topic("rotated", replication_factor=2)
    codes = {wire.produce(broker, "rotated", wire.batch([b"replicated"])).error_code for broker in running.brokers}
    assert codes == {ErrorCode.NONE, ErrorCode.NOT_LEADER_OR_FOLLOWER}
