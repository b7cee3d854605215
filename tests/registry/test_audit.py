"""The registry's writes leave audit lines that name their user."""

import re

import pytest

from tests.support.registry import Rest, avro, running_registry
from tests.support.sasl import USERS, jaas, running_sasl_cluster, sasl_address


@pytest.fixture(scope="module")
def instances(zookeeper, tmp_path_factory):
    """The writer and another instance. Only alice has permissions."""
    directory = tmp_path_factory.mktemp("audit")
    acls = {
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS;User:alice",
    }
    login = directory / "client.properties"
    module = jaas("PLAIN", username="alice", password=USERS["alice"])
    login.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={module}\n")
    for name in "ab":
        (directory / name).mkdir()
    with running_sasl_cluster(["odradek"], directory, f"{zookeeper}/registry-audit", **acls) as cluster:
        address, flags = sasl_address(cluster.brokers[0]), ("--command-config", login, "--log-level=warning")
        with (
            running_registry(address, directory / "a", *flags) as writer,
            running_registry(address, directory / "b", *flags) as other,
        ):
            as_user(writer, "alice").register("first", avro("First"))
            yield writer, other


def as_user(registry, name):
    return Rest(registry.url, login=(name, USERS[name]))


def lines(registry, subject):
    found = re.findall(r"INFO (principal=.*) \(odradek.audit.logger\)", registry.log())
    return [each for each in found if f" name={subject} " in each]


def test_each_change_has_one_line_and_a_repetition_none(instances):
    writer, _ = instances
    alice = as_user(writer, "alice")
    for method, path, body in (
        ("POST", "/subjects/orders/versions", {"schema": '"int"'}),
        ("POST", "/compatibility/subjects/orders/versions", {"schema": '"long"'}),
        ("PUT", "/config/orders", {"compatibility": "NONE", "defaultMetadata": {"properties": {"key": "s3cret"}}}),
        ("PUT", "/mode/orders", {"mode": "READWRITE"}),
        ("DELETE", "/subjects/orders", None),
        ("DELETE", "/subjects/orders?permanent=true", None),
    ):
        alice.ok(method, path, body)
        alice.call(method, path, body)
    sender = 'principal=User:alice address=127.0.0.1 client_id="" action='
    assert [re.sub(r" id=\d+", "", each.removeprefix(sender)) for each in lines(writer, "orders")] == [
        "register resource=subject name=orders version=1 error=NONE",
        'set-config resource=subject name=orders set={"compatibility":"NONE","defaultMetadata":"(hidden)"} error=NONE',
        'set-mode resource=subject name=orders set={"mode":"READWRITE"} error=NONE',
        "delete-subject resource=subject name=orders versions=[1] error=NONE",
        "delete-subject resource=subject name=orders permanent=true versions=[1] error=NONE",
    ]


def test_a_refusal_names_its_user(instances):
    writer, _ = instances
    assert as_user(writer, "bob").call("DELETE", "/subjects/first").status == 403
    assert re.fullmatch("principal=User:bob .* action=delete-subject .* error=FORBIDDEN", lines(writer, "first")[-1])


def test_a_forwarded_write_has_one_line_with_its_first_sender(instances):
    writer, other = instances
    headers = {"User-Agent": "tool/1 \xff", "X-Forwarded-For": "192.0.2.7"}
    assert as_user(other, "alice").call("POST", "/subjects/far/versions", {"schema": '"int"'}, headers).status == 200
    (line,) = lines(writer, "far") + lines(other, "far")
    assert line.startswith('principal=User:alice address=127.0.0.1 client_id="tool/1 ')
    assert ' forwarded_for="192.0.2.7, 127.0.0.1" ' in line
