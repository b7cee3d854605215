"""A certificate with which brokers cannot reach each other is refused, and no other."""

import pytest
from cryptography.x509.oid import ExtendedKeyUsageOID

from odradek.broker.config.dynamic.checks import Trials, validate_own
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.config.self_handshake import check_at_start
from odradek.broker.security.listeners import ListenerTls
from tests.support.certificates import Authority

AUTHORITY = Authority()
IDENTITIES = {
    "good": AUTHORITY.issue(),
    "server": AUTHORITY.issue(usages=(ExtendedKeyUsageOID.SERVER_AUTH,)),
    "client": AUTHORITY.issue(usages=(ExtendedKeyUsageOID.CLIENT_AUTH,)),
    "expired": AUTHORITY.issue(days=-1),
    "foreign": Authority("Other CA").issue(),
    "elsewhere": AUTHORITY.issue(hosts=("elsewhere",)),
}
MUTUAL = {"ssl.client.auth": "required"}
SASL = {"listener.security.protocol.map": "IN:SASL_SSL,OUT:SSL"}
CONTROL = {"control.plane.listener.name": "OUT", "listener.name.in.ssl.client.auth": "required"}


@pytest.fixture
def configure(tmp_path):
    def make(identity, settings):
        return KafkaConfig(
            {
                "zookeeper.connect": "127.0.0.1:1",
                "listeners": "IN://127.0.0.1:1,OUT://127.0.0.1:2",
                "listener.security.protocol.map": "IN:SSL,OUT:SSL",
                "inter.broker.listener.name": "IN",
                "ssl.keystore.type": "PEM",
                "ssl.keystore.location": str(IDENTITIES[identity].pem_file(tmp_path / "own.pem")),
                "ssl.truststore.type": "PEM",
                "ssl.truststore.location": str(AUTHORITY.pem_file(tmp_path / "ca.pem")),
                **settings,
            }
        )

    return make


@pytest.mark.parametrize("is_alone", [True, False])
@pytest.mark.parametrize(
    ("identity", "settings", "cause"),
    [
        ("server", MUTUAL, "includes clientAuth"),
        ("server", {"ssl.client.auth": "requested"}, "includes clientAuth"),
        ("server", MUTUAL | {"ssl.enabled.protocols": "TLSv1.2"}, "includes clientAuth"),
        ("server", SASL | {"listener.name.in.ssl.client.auth": "required"}, "includes clientAuth"),
        ("server", {"control.plane.listener.name": "OUT", "listener.name.out.ssl.client.auth": "required"}, "OUT: "),
        ("client", {}, "includes serverAuth"),
        ("expired", {}, "has expired"),
    ],
)
def test_a_certificate_that_no_broker_accepts_stops_the_start(configure, identity, settings, cause, is_alone):
    with pytest.raises(ConfigError, match=cause):
        check_at_start(configure(identity, settings), lambda: is_alone)


@pytest.mark.parametrize(
    ("identity", "settings"),
    [
        ("good", MUTUAL),
        ("elsewhere", MUTUAL),
        ("server", {}),
        ("server", SASL | MUTUAL),
        ("server", {"listener.name.out.ssl.client.auth": "required"}),
        ("expired", {"listener.security.protocol.map": "IN:PLAINTEXT,OUT:SSL"}),
    ],
)
def test_what_works_starts_without_a_word(configure, caplog, identity, settings):
    check_at_start(configure(identity, settings), lambda: True)
    assert caplog.text == ""


@pytest.mark.parametrize(
    ("identity", "settings", "works_alone", "cause"),
    [("foreign", {}, False, "add its issuer to the trust store"), ("server", CONTROL, True, "includes clientAuth")],
)
def test_what_depends_on_other_brokers_is_refused_only_if_it_cannot_work(
    configure, caplog, identity, settings, works_alone, cause
):
    config = configure(identity, settings)
    check_at_start(config, lambda: works_alone)
    assert cause in caplog.text
    with pytest.raises(ConfigError, match=cause):
        check_at_start(config, lambda: not works_alone)


def update(config, before, after):
    validate_own(before, after, config, Trials(lambda *_: None, lambda *_: None))


@pytest.mark.parametrize("prefix", ["", "listener.name.in."])
def test_mutual_tls_is_not_turned_on_for_a_certificate_of_a_server(configure, prefix):
    config = configure("server", {})
    update(config, {}, {"listener.name.out.ssl.client.auth": "required"})
    with pytest.raises(ConfigError, match="includes clientAuth"):
        update(config, {}, {f"{prefix}ssl.client.auth": "required"})


@pytest.mark.parametrize("identity", ["server", "foreign"])
def test_such_a_certificate_replaces_none(configure, tmp_path, identity):
    config = configure("good", MUTUAL)
    listener = ListenerTls(config, "IN", "SSL")
    served = listener.digest()
    same_file = {"listener.name.in.ssl.keystore.location": str(IDENTITIES[identity].pem_file(tmp_path / "own.pem"))}
    for before in ({}, same_file):
        with pytest.raises(ConfigError, match="handshake with itself fails"):
            update(config, before, same_file)
    with pytest.raises(ConfigError, match="handshake with itself fails"):
        listener.reload()
    assert listener.digest() == served
    update(config, same_file, same_file | {"log.retention.ms": "1000"})
