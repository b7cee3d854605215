"""TLS, logins and permissions, with two instances on a cluster that has an authorizer."""

import base64
import contextlib
import json
import ssl
from types import SimpleNamespace

import pytest

from odradek.network.protocol.messages.create_acls import AclCreation
from tests.support.certificates import Authority
from tests.support.guarded import running_guarded
from tests.support.polling import eventually
from tests.support.registry import Registry, Rest, avro
from tests.support.sasl import jaas

TOPIC, CLUSTER, TRANSACTIONAL_ID = 2, 4, 5
LITERAL, PREFIXED, DENY, ALLOW = 3, 4, 2, 3
READ, WRITE, CREATE, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS = 3, 4, 5, 6, 8, 10, 11
USERS = {name: f"{name}-secret" for name in ("admin", "service", "producer", "consumer", "owner", "nobody")}
ACLS = [
    # The least with which the registry works: it has no access to `_schemas-highest-ids`.
    *(("service", each, TOPIC, "_schemas", LITERAL, ALLOW) for each in (CREATE, READ, WRITE, DESCRIBE_CONFIGS)),
    ("service", WRITE, TRANSACTIONAL_ID, "odradek-registry-_schemas", LITERAL, ALLOW),
    ("producer", WRITE, TOPIC, "shop.", PREFIXED, ALLOW),
    ("producer", WRITE, TOPIC, "shop.audit", LITERAL, DENY),
    ("consumer", READ, TOPIC, "shop.orders", LITERAL, ALLOW),
    ("producer", WRITE, TOPIC, ":.us:", PREFIXED, ALLOW),
    *(("owner", each, TOPIC, "shop.owned", LITERAL, ALLOW) for each in (WRITE, DELETE, ALTER_CONFIGS)),
]


@pytest.fixture(scope="module", params=["odradek", "kafka"])
def world(request, zookeeper, tmp_path_factory):
    directory = tmp_path_factory.mktemp("secured")
    users = jaas("PLAIN", **{f"user_{name}": password for name, password in USERS.items()})
    settings = {"listener.name.secure.plain.sasl.jaas.config": users}
    chroot = f"{zookeeper}/registry-secured-{request.param}"
    with running_guarded([request.param], directory, chroot, **settings) as guarded, contextlib.ExitStack() as stack:
        creations = [
            AclCreation(
                principal=f"User:{user}", host="*", operation=operation, permission_type=permission,
                resource_type=kind, resource_name=name, resource_pattern_type=pattern,
            )
            for user, operation, kind, name, pattern, permission in ACLS
        ]  # fmt: skip
        guarded.cluster.create_acls(*creations)
        login = {"username": "service", "password": USERS["service"]}
        config = guarded.client_file(directory / "service.properties", "PLAIN", login)
        authority = guarded.authority.pem_file(directory / "ca.pem")
        certificate = guarded.authority.issue().pem_file(directory / "registry.pem")
        flags = ["-F", config, "--tls-certificate", certificate, "--tls-ca", authority, "--log-level=DEBUG"]
        client = {"authority": authority, "login": ("admin", USERS["admin"])}
        writer, other = (Registry(guarded.address(), directory / name, *flags, **client) for name in ("one", "two"))
        for each in (writer, other):
            stack.callback(each.launch().kill)
        ids = {
            name: writer.wait_ready().register(f"{name}-value", avro(name[5:])) for name in ("shop.orders", "bank.pay")
        }
        other.wait_ready().get("/subjects/bank.pay-value/versions")

        def user(name, password=None):
            """A client of the instance that forwards its writes."""
            return Rest(other.url, authority=authority, login=(name, password or USERS[name]))

        yield SimpleNamespace(
            writer=writer, other=other, user=user, ids=ids, authority=authority, guarded=guarded, config=config
        )


def test_a_request_needs_a_valid_login(world):
    anonymous = Rest(world.other.url, authority=world.authority)
    assert anonymous.get("/health")["status"] == "ready"
    assert world.user("consumer").call("GET", "/config").code == 200
    for client in (anonymous, world.user("consumer", "wrong"), world.user("stranger", "wrong")):
        assert client.call("GET", "/config").code == client.try_register("s", '"int"').code == 401
    for header in ("Basic", "Basic !!!", "Bearer YTpi", "Basic " + base64.b64encode(b"a\0admin:b").decode()):
        assert anonymous.call("GET", "/subjects", headers={"Authorization": header}).code == 401


def test_the_certificate_is_the_given_one(world, tmp_path):
    with pytest.raises(ssl.SSLCertVerificationError):
        Rest(world.other.url, authority=Authority("Other").pem_file(tmp_path / "other.pem")).get("/health")


def test_reading_needs_describe_on_a_subjects_topic(world):
    consumer, hidden = world.user("consumer"), world.writer.get("/subjects/bank.pay-value/versions/1")
    assert consumer.get("/subjects") == ["shop.orders-value"]
    assert [each["subject"] for each in consumer.get("/schemas")] == ["shop.orders-value"]
    assert consumer.get(f"/schemas/ids/{world.ids['shop.orders']}/schema") == avro("orders")
    for path in (
        f"/schemas/ids/{hidden['id']}",
        f"/schemas/ids/{hidden['id']}?subject=shop.orders-value",
        f"/schemas/ids/{hidden['id']}/versions",
        f"/schemas/guids/{hidden['guid']}",
        "/subjects/bank.pay-value/versions/1",
        "/subjects/bank.missing-value/versions",
        "/subjects/:.eu:shop.orders-value/versions",
        "/config/bank.pay-value",
    ):
        assert consumer.call("GET", path).code == 40301, path
    for path in ("/subjects/bank.pay-value", "/compatibility/subjects/bank.pay-value/versions"):
        assert consumer.call("POST", path, {"schema": hidden["schema"]}).code == 40301
    assert world.user("nobody").get("/subjects") == []


def test_a_shared_id_shows_only_the_callers_subjects(world):
    shared = world.other.register("bank.copy-value", avro("orders"))
    assert world.user("consumer").get(f"/schemas/ids/{shared}/subjects") == ["shop.orders-value"]


def test_a_subject_that_is_no_valid_topic_name_has_permissions_too(world):
    producer, path = world.user("producer"), "/schemas/ids/1/schema?subject=:.us:"
    assert producer.register(":.us:google/type/é.proto", '"int"') == 1
    assert producer.get(path) == "int"
    assert world.user("consumer").call("GET", path).code == 40301
    assert [world.user(each).get("/contexts") for each in ("producer", "consumer")] == [[".", ".us"], ["."]]


def test_forwarded_writes_need_their_permissions(world):
    producer, owner = world.user("producer"), world.user("owner")
    producer.register("shop.new-key", '"int"')
    for client, subject in (
        (producer, "shop.audit-value"),
        (producer, "bank.x"),
        (world.user("consumer"), "shop.orders"),
    ):
        assert client.try_register(subject, '"int"').code == 40301
    owner.register("shop.owned-value", '"int"')
    changes = [("PUT", "/config/shop.owned-value", {"compatibility": "NONE"}), ("DELETE", "/subjects/shop.owned-value")]
    assert [producer.call(*each).code for each in changes] == [40301, 40301]
    assert [owner.call(*each).code for each in changes] == [200, 200]
    changes = [("PUT", "/config", {"compatibility": "FULL"}), ("PUT", "/mode/shop.owned-value", {"mode": "IMPORT"})]
    assert [owner.call(*each).code for each in changes] == [40301, 40301]
    assert [world.other.call(*each).code for each in changes] == [200, 200]
    assert [each.get("/health")["writer"] for each in (world.writer, world.other)] == [True, False]


def test_the_writer_checks_a_forwarded_request_itself(world):
    header = {"Odradek-Forwarded-To": world.writer.get("/health")["instance"]}
    for login, code in ((None, 401), (("consumer", USERS["consumer"]), 40301)):
        client = Rest(world.writer.url, authority=world.authority, login=login)
        assert client.call("DELETE", "/subjects/shop.orders-value", headers=header).code == code


def test_a_reference_or_an_alias_gives_no_access(world):
    producer = world.user("producer")
    references = [{"name": "pay", "subject": "bank.pay-value", "version": 1}]
    schema = avro("Spy", {"name": "pay", "type": "pay"})
    for version in (1, 99):
        references[0]["version"] = version
        assert producer.try_register("shop.spy-value", schema, references=references).code == 40301
    world.other.ok("PUT", "/config/shop.alias-value", {"alias": "bank.pay-value"})
    assert producer.call("GET", "/subjects/shop.alias-value/versions/1").code == 40301
    assert (
        producer.call("POST", "/subjects/shop.alias-value/versions", {"schema": json.dumps(avro("pay"))}).code == 40301
    )


def test_no_login_opens_the_registry(world, tmp_path):
    registry = Registry(world.guarded.address(), tmp_path, "-F", world.config, "--no-login")
    try:
        assert registry.start().get(f"/schemas/ids/{world.ids['bank.pay']}/schema") == avro("pay")
    finally:
        registry.kill()


def test_no_log_has_a_password(world):
    token = base64.b64encode(f"owner:{USERS['owner']}".encode())
    assert world.user("owner-secret", "owner").call("GET", "/subjects").code == 401
    with contextlib.closing(world.other.connect()) as connection:
        connection.connect()
        connection.sock.sendall(b"GET / HTTP/1.1\r\nHost: x\r\nAuthorization: Basic " + token + b"\x01\r\n\r\n")
        assert b" 400 " in connection.sock.recv(100)
    logs = eventually(lambda: "a login failed" in world.other.log() and world.writer.log() + world.other.log())
    assert "-secret" not in logs
    assert token.decode() not in logs
