"""A deleted credential ends what logged in with it, on every broker, and nothing else."""

import base64
import contextlib
import http.client
import json
from functools import partial

import pytest

from odradek.client.admin.users import new_password
from odradek.dev.ports import free_ports
from odradek.network.protocol.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    ScramCredentialDeletion,
)
from odradek.network.protocol.messages.create_delegation_token import CreateDelegationTokenRequest
from odradek.network.protocol.messages.expire_delegation_token import ExpireDelegationTokenRequest
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.sasl.scram_credential import MECHANISMS
from odradek.network.socket_wrappers import ConnectionFailed
from tests.support.cluster import HOST, Cluster
from tests.support.polling import eventually
from tests.support.registry import Registry, Rest
from tests.support.sasl import USERS, jaas, logged_in, sasl_address, sasl_settings

SHA_256, SHA_512 = "SCRAM-SHA-256", "SCRAM-SHA-512"


def _cluster(brokers, directory, zookeeper):
    cluster = Cluster(["odradek"] * brokers, directory, zookeeper)
    ports = iter(free_ports(2 * brokers))
    for broker in cluster.brokers:
        console = {"odradek.http.port": str(next(ports)), "odradek.console.listener": "SASL_PLAINTEXT"}
        broker.settings |= sasl_settings(broker.port, next(ports), **console)
    return cluster


@pytest.fixture(scope="module")
def cluster(zookeeper, tmp_path_factory):
    cluster = _cluster(2, tmp_path_factory.mktemp("deleted"), f"{zookeeper}/deleted-credentials")
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.kill()


def deletion(user, mechanism=SHA_512):
    return AlterUserScramCredentialsRequest(
        deletions=[ScramCredentialDeletion(name=user, mechanism=MECHANISMS[mechanism].code)]
    )


def alter(cluster, request):
    with cluster.client() as client:
        assert [each.error_code for each in client.call_controller(request).results] == [0]


def set_password(cluster, user, password="secret", mechanism=SHA_512):
    alter(cluster, AlterUserScramCredentialsRequest(upsertions=[new_password(user, mechanism, password)]))
    for broker in cluster.brokers:
        eventually(lambda broker=broker: attempt(broker, mechanism, username=user, password=password)).close()


def attempt(broker, mechanism, **options):
    with contextlib.suppress(ConnectionFailed):
        return logged_in(broker, mechanism, options)


def try_token(broker, token):
    password = base64.b64encode(token.hmac).decode()
    return attempt(broker, SHA_256, username=token.token_id, password=password, tokenauth="true")


def log_in(broker, user, mechanism=SHA_512):
    return logged_in(broker, mechanism, {"username": user, "password": USERS.get(user, "secret")})


def is_served(connection):
    try:
        return bool(connection.call(MetadataRequest(topics=[]), 9).brokers)
    except ConnectionFailed:
        return False


class Browser:
    """Logs in to a broker's console."""

    def __init__(self, broker, user):
        self._port, self.headers = int(broker.settings["odradek.http.port"]), {"content-type": "application/json"}
        with self.open("login", {"user": user, "password": USERS.get(user, "secret")}) as response:
            assert response.status == 200, response.read()
            self.headers["cookie"] = response.headers["set-cookie"].partition(";")[0]

    @contextlib.contextmanager
    def open(self, name, body=None):
        with contextlib.closing(http.client.HTTPConnection(HOST, self._port, timeout=20)) as connection:
            connection.request(
                "POST" if body else "GET", f"/console/api/{name}", body and json.dumps(body), self.headers
            )
            yield connection.getresponse()

    def is_in(self):
        with self.open("session") as response:
            return json.load(response)["in"]


def test_only_the_connections_of_the_deleted_credential_close(cluster):
    for user, mechanism in (("carol", SHA_512), ("carol", SHA_256), ("dave", SHA_512)):
        set_password(cluster, user, mechanism=mechanism)
    with contextlib.ExitStack() as stack:
        closing, *staying = (
            [stack.enter_context(log_in(broker, *login)) for broker in cluster.brokers]
            for login in (("carol", SHA_512), ("carol", SHA_256), ("dave", SHA_512), ("alice", "PLAIN"))
        )
        set_password(cluster, "dave", "rotated")
        set_password(cluster, "carol", "rotated")
        assert all(map(is_served, closing))
        alter(cluster, deletion("carol"))
        eventually(lambda: not any(map(is_served, closing)))
        assert all(is_served(each) for connections in staying for each in connections)


def test_a_user_who_deletes_itself_gets_the_response(cluster):
    set_password(cluster, "erin")
    with cluster.client() as client:
        controller = cluster.brokers[client.metadata([]).controller_id]
    with log_in(controller, "erin") as connection:
        assert [each.error_code for each in connection.call(deletion("erin"), 0).results] == [0]
        eventually(lambda: not is_served(connection))


@pytest.mark.parametrize("period_ms", [-1, 0])
def test_an_expired_token_closes_its_connections(cluster, period_ms):
    with contextlib.ExitStack() as stack:
        owner = stack.enter_context(log_in(cluster.brokers[0], "alice", "PLAIN"))
        tokens = [owner.call(CreateDelegationTokenRequest(renewers=[], max_lifetime_ms=-1), 3) for _ in range(2)]

        def connect(broker, token):
            return stack.enter_context(eventually(partial(try_token, broker, token)))

        closing, staying = ([connect(broker, token) for broker in cluster.brokers] for token in tokens)
        request = ExpireDelegationTokenRequest(hmac=tokens[0].hmac, expiry_time_period_ms=period_ms)
        assert owner.call(request, 2).error_code == 0
        eventually(lambda: not any(map(is_served, closing)))
        assert all(map(is_served, [owner, *staying]))


def test_a_users_tokens_end_with_its_last_credential(cluster):
    for mechanism in (SHA_256, SHA_512):
        set_password(cluster, "heidi", mechanism=mechanism)
    with contextlib.ExitStack() as stack:

        def use_new_token(*login):
            with log_in(cluster.brokers[0], *login) as owner:
                token = owner.call(CreateDelegationTokenRequest(renewers=[], max_lifetime_ms=-1), 3)
            return token, [stack.enter_context(eventually(partial(try_token, each, token))) for each in cluster.brokers]

        (token, closing), (_, staying) = use_new_token("heidi"), use_new_token("alice", "PLAIN")
        alter(cluster, deletion("heidi", SHA_256))
        set_password(cluster, "heidi", "rotated")
        assert all(map(is_served, closing))
        alter(cluster, deletion("heidi"))
        eventually(lambda: not any(map(is_served, closing)), timeout_s=15)
        assert all(map(is_served, staying))
        set_password(cluster, "heidi")
        assert not any(try_token(each, token) for each in cluster.brokers)


def test_console_sessions_end_with_their_streams_and_do_not_return_with_the_user(cluster):
    set_password(cluster, "frank")
    browsers, other = [Browser(broker, "frank") for broker in cluster.brokers], Browser(cluster.brokers[0], "alice")
    with browsers[0].open("internals") as stream:
        assert stream.status == 200
        alter(cluster, deletion("frank"))
        eventually(lambda: not any(each.is_in() for each in browsers))
        assert stream.read().count(b"data:") < 30  # it would send one a second for a minute
    set_password(cluster, "frank")
    assert [each.is_in() for each in (*browsers, other)] == [False, False, True]


def test_the_registry_refuses_a_deleted_user(cluster, tmp_path):
    set_password(cluster, "grace")
    config = tmp_path / "registry.properties"
    login = jaas("PLAIN", username="admin", password="admin-secret")
    config.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n")
    registry = Registry(sasl_address(cluster.brokers[0]), tmp_path, "-F", config, login=("admin", "admin-secret"))
    try:
        user = Rest(registry.start().url, login=("grace", "secret"))
        assert user.call("GET", "/subjects").code == 200
        alter(cluster, deletion("grace"))
        eventually(lambda: user.call("GET", "/subjects").code == 401, timeout_s=15)
    finally:
        registry.kill()


def test_plain_users_end_with_their_listener(zookeeper, tmp_path):
    cluster = _cluster(1, tmp_path, f"{zookeeper}/deleted-listener")
    (broker,) = cluster.brokers
    try:
        cluster.start()
        browser = Browser(broker, "alice")
        with log_in(broker, "alice", "PLAIN") as connection, cluster.client() as client:
            configs = [
                AlterableConfig(name=name, config_operation=0, value=f"PLAINTEXT://{broker.address}")
                for name in ("listeners", "advertised.listeners")
            ]
            resource = AlterConfigsResource(resource_type=4, resource_name="0", configs=configs)
            (result,) = client.call_broker(0, IncrementalAlterConfigsRequest(resources=[resource])).responses
            assert result.error_code == 0, result.error_message
            eventually(lambda: not is_served(connection) and not browser.is_in())
    finally:
        cluster.kill()
