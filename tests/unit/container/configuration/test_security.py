"""The images' variables for TLS and SASL. tests/container tries them with clients."""

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.security.zookeeper_options import zookeeper_login
from odradek.broker.security.zookeeper_tls import zookeeper_tls
from odradek.container.configuration.planning import write_files
from odradek.container.plan import RefusedError
from odradek.network.sasl.jaas import parse_single
from odradek.network.sasl.java_options import JaasFile
from tests.support.certificates import PASSWORD, Authority

BITNAMI = {"KAFKA_CFG_ZOOKEEPER_CONNECT": "zookeeper:2181"}
TLS = BITNAMI | {"KAFKA_CFG_LISTENERS": "SSL://:9093"}
SASL = BITNAMI | {
    "KAFKA_CFG_LISTENERS": "CLIENT://:9092,INTERNAL://:9093",
    "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT",
}
ANN = {"KAFKA_CLIENT_USERS": "ann", "KAFKA_CLIENT_PASSWORDS": "s3cret"}
CONFLUENT = {"KAFKA_ZOOKEEPER_CONNECT": "zookeeper", "KAFKA_ADVERTISED_LISTENERS": "SSL://kafka:9093"}
CERTS = "/bitnami/kafka/config/certs"
JAAS = 'KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="s3cret"; };'


def plain_options(plan, listener):
    return parse_single(plan.settings[f"listener.name.{listener}.plain.sasl.jaas.config"]).options


@pytest.fixture
def stores(container):
    return [str(container.mount(f"{CERTS}/kafka.{name}.jks", "")) for name in ("keystore", "truststore")]


def test_bitnami_stores(container, stores):
    settings = container.plan(**TLS, KAFKA_CERTIFICATE_PASSWORD="s3cret").settings
    assert [settings[f"ssl.{name}.location"] for name in ("keystore", "truststore")] == stores
    assert {settings[f"ssl.{name}.password"] for name in ("key", "keystore", "truststore")} == {"s3cret"}


def test_paths_in_the_installation_lead_to_the_mounted_files(container, stores):
    location = "/opt/bitnami/kafka/config/certs/kafka.truststore.jks"
    plan = container.plan(**TLS, KAFKA_CFG_SSL_KEYSTORE_LOCATION=location, KAFKA_TLS_TRUSTSTORE_FILE=location)
    assert plan.settings["ssl.keystore.location"] == plan.settings["ssl.truststore.location"] == stores[1]


@pytest.mark.parametrize(
    ("variable", "key", "expected"),
    [
        ("", None, "required"),
        ("none", None, "none"),
        ("none", "none", "none"),
        ("", "none", "required"),
        ("none", "required", "required"),
        ("requested", "none", "requested"),
    ],
)
def test_the_stricter_client_authentication_wins(container, stores, variable, key, expected):
    given = {} if key is None else {"KAFKA_CFG_SSL_CLIENT_AUTH": key}
    assert container.plan(**TLS, KAFKA_TLS_CLIENT_AUTH=variable, **given).settings["ssl.client.auth"] == expected


def test_client_authentication_of_one_listener(container, stores):
    given = TLS | {"KAFKA_CFG_LISTENERS": "SASL_SSL://:9093", "KAFKA_TLS_SASL_SSL_CLIENT_AUTH": "required"}
    given["KAFKA_INTER_BROKER_PASSWORD"] = "p"
    assert container.plan(**given).settings["listener.name.sasl_ssl.ssl.client.auth"] == "required"


def test_a_missing_trust_store_is_not_replaced_by_the_systems(container):
    container.mount(f"{CERTS}/kafka.keystore.jks", "")
    with pytest.raises(RefusedError, match=r"needs kafka\.truststore\.jks"):
        container.plan(**TLS)


def test_the_inter_broker_user_exists_only_on_its_listener(container):
    plan = container.plan(**SASL, **ANN, KAFKA_INTER_BROKER_USER="peer", KAFKA_INTER_BROKER_PASSWORD='a"; x="\\')
    assert plain_options(plan, "client") == {"user_ann": "s3cret"}
    own = {"username": "peer", "password": 'a"; x="\\', "user_peer": 'a"; x="\\'}
    assert plain_options(plan, "internal") == own | {"user_ann": "s3cret"}
    assert plan.scram_users == {"ann": "s3cret"}
    assert not [note for note in plan.notes if "default password" in note or "s3cret" in note]


def test_there_is_no_default_password(container):
    with pytest.raises(RefusedError, match="set KAFKA_INTER_BROKER_PASSWORD"):
        container.plan(**SASL, **ANN)
    given = SASL | {"KAFKA_INTER_BROKER_PASSWORD": "p"}
    with pytest.raises(RefusedError, match="set KAFKA_CLIENT_PASSWORDS"):
        container.plan(**given, KAFKA_CLIENT_USERS="ann")
    plan = container.plan(**given)
    assert (plain_options(plan, "client"), plan.scram_users) == ({}, {})
    assert any("no client user" in note for note in plan.notes)
    assert plain_options(container.plan(**given, KAFKA_CLIENT_PASSWORDS="bitnami"), "client") == {
        "user_user": "bitnami"
    }


def test_brokers_need_no_password_of_their_own_as_a_client_user_or_alone(container):
    assert plain_options(container.plan(**SASL, KAFKA_CLIENT_PASSWORDS="s3cret"), "internal")["password"] == "s3cret"
    alone = {name: value for name, value in SASL.items() if name not in BITNAMI} | ANN
    first, second = (plain_options(container.plan(**alone), "internal") for _ in range(2))
    assert first["password"] == first["user_user"] != second["password"]


def test_no_default_user_is_added_to_a_jaas_file(container):
    path = container.mount("/bitnami/kafka/config/kafka_jaas.conf", JAAS)
    plan = container.plan(**SASL)
    assert JaasFile(plan.exports).path == str(path)
    assert ([key for key in plan.settings if "jaas" in key], plan.scram_users) == ([], {})


def test_no_default_user_is_added_to_a_jaas_key(container):
    own = JAAS.removeprefix("KafkaServer { ").removesuffix(" };")
    given = {"KAFKA_CFG_LISTENER_NAME_CLIENT_PLAIN_SASL_JAAS_CONFIG": own, "KAFKA_INTER_BROKER_PASSWORD": "p"}
    plan = container.plan(**SASL, **given)
    assert (plain_options(plan, "client"), plan.scram_users) == ({"user_ann": "s3cret"}, {})
    assert plain_options(plan, "internal")["user_user"] == "p"


def test_a_jaas_file_must_not_admit_more_than_the_variables(container):
    container.mount("/opt/bitnami/kafka/config/kafka_jaas.conf", JAAS)
    assert container.plan(**SASL, **ANN).scram_users == {"ann": "s3cret"}
    with pytest.raises(RefusedError, match="disagree on the user ann") as refused:
        container.plan(**SASL, **ANN | {"KAFKA_CLIENT_PASSWORDS": "newer"})
    assert "s3cret" not in str(refused.value)


def test_users_without_a_sasl_listener_are_announced(container):
    assert any("clients are not authenticated" in note for note in container.plan(**BITNAMI, **ANN).notes)


def test_login_and_tls_to_zookeeper(container):
    authority, certs = Authority(), container.mount(CERTS)
    identity = authority.issue()
    authority.pem_file(certs / "zookeeper.truststore.pem")
    (certs / "zookeeper.keystore.pem").write_text(identity.chain_pem)
    (certs / "zookeeper.keystore.key").write_text(identity.key_pem(PASSWORD))
    container.mount("/bitnami/kafka/config/kafka_jaas.conf", JAAS)
    given = BITNAMI | {
        "KAFKA_ZOOKEEPER_PROTOCOL": "SASL_SSL",
        "KAFKA_ZOOKEEPER_USER": "kafka",
        "KAFKA_ZOOKEEPER_PASSWORD": 's3"cret',
        "KAFKA_ZOOKEEPER_TLS_TYPE": "PEM",
        "KAFKA_ZOOKEEPER_TLS_KEYSTORE_PASSWORD": PASSWORD,
    }
    for verify, is_checked in (("", True), ("false", False)):
        plan = container.plan(**given, KAFKA_ZOOKEEPER_TLS_VERIFY_HOSTNAME=verify)
        write_files(plan)
        tls = zookeeper_tls(KafkaConfig(plan.settings), plan.exports)
        assert (tls.authenticates, tls().check_hostname) == (True, is_checked)
    options = zookeeper_login(needed=True, environment=plan.exports)["sasl_options"]
    assert (options["username"], options["password"]) == ("kafka", 's3"cret')
    assert JaasFile(plan.exports).context("KafkaServer") is not None


def test_the_zookeeper_login_survives_a_jaas_file_in_extra_args(container):
    path = container.mount("/etc/kafka/jaas.conf", JAAS)
    login = {"KAFKA_ZOOKEEPER_PROTOCOL": "SASL", "KAFKA_ZOOKEEPER_USER": "kafka", "KAFKA_ZOOKEEPER_PASSWORD": "p"}
    plan = container.plan(**BITNAMI, **login, EXTRA_ARGS=f"-Djava.security.auth.login.config={path}")
    write_files(plan)
    found = zookeeper_login(needed=True, environment=plan.environment | plan.exports)
    assert found["sasl_options"]["username"] == "kafka"


def test_secret_files_win_only_where_the_original_read_them(container):
    store = container.mount("/etc/kafka/secrets/store", "")
    given = {"KAFKA_SSL_TRUSTSTORE_FILENAME": "store", "KAFKA_SSL_TRUSTSTORE_LOCATION": "/other"}
    for client_auth, expected in (("required", str(store)), ("none", "/other")):
        settings = container.plan(**CONFLUENT, **given, KAFKA_SSL_CLIENT_AUTH=client_auth).settings
        assert settings["ssl.truststore.location"] == expected


def test_an_unneeded_secret_file_may_be_missing(container):
    plan = container.plan(KAFKA_ZOOKEEPER_CONNECT="zookeeper", KAFKA_SSL_KEY_CREDENTIALS="s3cret")
    assert plan.notes == [
        "KAFKA_SSL_KEY_CREDENTIALS does not name a readable file in /etc/kafka/secrets, and has no effect"
    ]


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        (TLS, r"needs kafka\.keystore\.jks"),
        (TLS | {"KAFKA_TLS_TYPE": "PKCS12"}, "KAFKA_TLS_TYPE must be one of"),
        (TLS | {"KAFKA_TLS_CLIENT_AUTH": "yes"}, "KAFKA_TLS_CLIENT_AUTH must be one of"),
        (SASL | ANN | {"KAFKA_CLIENT_PASSWORDS": "s3cret s3cret"}, "has 1 entry and .* has 2"),
        (BITNAMI | {"KAFKA_ZOOKEEPER_PROTOCOL": "TLS"}, "KAFKA_ZOOKEEPER_PROTOCOL must be one of"),
        (BITNAMI | {"KAFKA_ZOOKEEPER_PROTOCOL": "SSL"}, r"needs zookeeper\.truststore\.jks"),
        (BITNAMI | {"KAFKA_ZOOKEEPER_PROTOCOL": "SASL", "KAFKA_ZOOKEEPER_PASSWORD": "s3cret"}, "KAFKA_ZOOKEEPER_USER"),
        (CONFLUENT | {"KAFKA_SSL_KEY_CREDENTIALS": "s3cret"}, "KAFKA_SSL_KEY_CREDENTIALS does not name"),
        (CONFLUENT | {"KAFKA_SSL_CLIENT_AUTH": "required", "KAFKA_SSL_TRUSTSTORE_FILENAME": "t"}, "does not name"),
    ],
)
def test_refusals_name_the_cause_and_no_secret(container, given, cause):
    with pytest.raises(RefusedError, match=cause) as refused:
        container.plan(**given)
    assert "s3cret" not in str(refused.value)


def test_a_placeholder_never_becomes_a_scram_password(container):
    with pytest.raises(RefusedError, match="SCRAM password of ann cannot be a placeholder"):
        container.plan(
            **SASL, KAFKA_INTER_BROKER_PASSWORD="p", KAFKA_CLIENT_USERS="ann", KAFKA_CLIENT_PASSWORDS="${env:PASSWORD}"
        )


@pytest.mark.parametrize("prefix", ["KAFKA_", "KAFKA_CFG_"])
@pytest.mark.parametrize("gap", [" \\\n   ", " \\\r\n\t", " \\ ", "\n"], ids=["line", "CRLF", "folded", "plain"])
def test_a_login_module_continues_over_lines(container, prefix, gap):
    text = gap.join(["a.PlainLoginModule required", 'user_ann="s3cret"', r'user_bob="a\\ \" b"', ";"])
    variables = {"ZOOKEEPER_CONNECT": "zookeeper", "LISTENER_NAME_CLIENT_PLAIN_SASL_JAAS_CONFIG": text}
    plan = container.plan(**{prefix + name: value for name, value in variables.items()})
    module = parse_single(plan.settings["listener.name.client.plain.sasl.jaas.config"])
    assert module.options == {"user_ann": "s3cret", "user_bob": 'a\\ " b'}


@pytest.mark.parametrize(
    ("name", "given", "value"),
    [
        ("super.users", "User:a;\\\n  User:b", "User:a;User:b"),
        ("ssl.keystore.key", "-----BEGIN X----- \\ AAAA \\\n BBBB", "-----BEGIN X-----  AAAA BBBB"),
        ("ssl.key.password", "a\\ b\\\\\nc\\", "a\\ b\\\\\nc\\"),
    ],
)
def test_other_variables_continue_too_and_passwords_keep_their_backslashes(container, name, given, value):
    assert container.plan(**{"KAFKA_" + name.upper().replace(".", "_"): given}).settings[name] == value
