"""`KafkaContainer` before a broker runs: its members beside those of testcontainers, and its settings."""

import inspect
import warnings
from unittest import mock

import pytest
from dotenv import dotenv_values
from testcontainers.community.kafka import KafkaContainer as Original
from testcontainers.core.wait_strategies import ExecWaitStrategy

from odradek import ClusterError, testing
from odradek.container.configuration.translation import apply_variables
from odradek.container.configuration.variables import join_lines
from odradek.container.layout import Layout
from odradek.container.plan import Plan
from odradek.testing import KafkaContainer
from tests.support.paths import ROOT

JAAS = 'org.apache.kafka.common.security.plain.PlainLoginModule required\n  user_ann="hidden";'
OWN_PORT = 1234

pytestmark = pytest.mark.filterwarnings("error::UserWarning")


def public_members():
    with mock.patch("testcontainers.core.container.DockerClient"):
        return [name for name in dir(Original()) if not name.startswith("_")]


@pytest.fixture(autouse=True)
def cluster(monkeypatch):
    """In place of the class `Cluster`."""
    made = mock.Mock()
    made.return_value.bootstrap_servers = f"127.0.0.1:{OWN_PORT}"
    made.return_value.zookeeper_connect = "127.0.0.1:4321"
    monkeypatch.setattr(testing, "_ContainerCluster", made)
    return made


@pytest.mark.parametrize("name", ["__init__", *public_members()])
def test_every_member_is_there_or_names_a_replacement(name):
    ours, theirs = KafkaContainer(), getattr(Original, name, None)
    if not hasattr(ours, name):
        with pytest.raises(NotImplementedError, match=f"{name} needs a Docker container; (use|set|read) "):
            getattr(ours, name)
        assert f"`{name}`" in (ROOT / "docs" / "reference" / "testcontainers.md").read_text()
    elif inspect.isfunction(theirs):
        assert list(inspect.signature(getattr(KafkaContainer, name)).parameters) == list(
            inspect.signature(theirs).parameters
        )


def test_harmless_calls_change_nothing(cluster):
    container = KafkaContainer("confluentinc/cp-kafka:7.6.0", name="kafka", ports=[9093], mem_limit="1g")
    container.with_name("kafka").with_command("x").with_exposed_ports(9092, "9093/tcp").with_network_aliases("kafka")
    container.with_kwargs(mem_limit="1g").with_tmpfs_mount("/data").maybe_emulate_amd64().with_cluster_id("x")
    container.with_envs(
        KAFKA_LISTENERS="A://0.0.0.0:9093,B://:29092,CONTROLLER://:9094",
        KAFKA_CONTROLLER_LISTENER_NAMES="CONTROLLER",
        KAFKA_ADVERTISED_LISTENERS="A://localhost:9093",
        KAFKA_INTER_BROKER_LISTENER_NAME="B",
        KAFKA_ZOOKEEPER_SET_ACL="false",
        KAFKA_OPTS="-Dzookeeper.sasl.client=false -Djava.security.egd=file:/dev/urandom",
        TZ="UTC",
    ).start()
    cluster.assert_called_once_with(config={}, port=0, security="PLAINTEXT")
    assert [container.get_exposed_port(port) for port in (9092, 9093, 29092, 2181)] == [OWN_PORT] * 3 + [4321]


@pytest.mark.parametrize(
    ("use", "said"),
    [
        (lambda: KafkaContainer().with_network(object()), "Cluster(containers=True)"),
        (lambda: KafkaContainer(network=object()), "container image"),
        (lambda: KafkaContainer().with_kwargs(network_mode="host"), "container image"),
        (lambda: KafkaContainer().with_volume_mapping("/tmp/d", "/var/lib/kafka/data").start(), "data_dir"),
        (lambda: KafkaContainer().with_bind_ports(9999, 9999).start(), "port 9999 is not bound"),
        (lambda: KafkaContainer().with_kraft().with_cluster_id("x").start(), "admin client"),
        (lambda: KafkaContainer().start().get_exposed_port(9999), "nothing listens on port 9999"),
        (lambda: KafkaContainer().with_env("KAFKA_MY_AUTH_URL", "x").start(), "unless a plug-in reads my.auth.url"),
    ],
)
def test_what_has_no_effect_warns_at_the_call(use, said):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        use()
    assert [(said in str(each.message), each.filename) for each in caught] == [(True, __file__)]


def test_what_would_never_run_is_an_error():
    class WithScript(KafkaContainer):
        def tc_start(self):
            raise AssertionError

    with pytest.raises(NotImplementedError, match=r"tc_start would not run.*with_env"):
        WithScript().start()
    with pytest.raises(NotImplementedError, match="remove it"):
        KafkaContainer().waiting_for(ExecWaitStrategy(["true"]))
    with pytest.raises(NotImplementedError, match="with_volume_mapping"):
        KafkaContainer(transferables=[(b"", "/file")])


@pytest.mark.parametrize(("container", "host"), [(9093, 19093), ("9093/tcp", "19093"), ("9092", "19093/tcp")])
def test_forms_of_a_bound_port(cluster, container, host):
    started = KafkaContainer().with_bind_ports(container, host).with_exposed_ports(9093).start()
    assert cluster.call_args.kwargs["port"] == 19093
    assert started.get_bootstrap_server() == "127.0.0.1:19093"


@pytest.mark.parametrize("host", ["19093/udp", "x", 70000, -1, ("0.0.0.0", 1)])
def test_a_bad_port_is_refused(host):
    with pytest.raises(ValueError, match="is not a TCP port"):
        KafkaContainer().with_bind_ports(9093, host)


def test_settings_from_the_environment(cluster, tmp_path):
    class Configured(KafkaContainer):
        def configure(self):
            self.with_env("KAFKA_NUM_PARTITIONS", 3)

    Configured(listener_name="SASL_SSL", security_protocol="SASL_SSL").with_envs(
        KAFKA_CFG_AUTHORIZER_CLASS_NAME="kafka.security.authorizer.AclAuthorizer",
        KAFKA_SUPER_USERS="User:ANONYMOUS",
        KAFKA_LISTENER_NAME_SASL_SSL_PLAIN_SASL_JAAS_CONFIG=JAAS,
        KAFKA_LISTENER_NAME_SASL__SSL_SCRAM___SHA___256_SASL_JAAS_CONFIG="a",
        KAFKA_LISTENER_NAME_SASL_SSL_SCRAM_SHA_512_SASL_JAAS_CONFIG="b",
        KAFKA_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH="required",
        KAFKA_SSL_KEYSTORE_LOCATION="/secrets/k.p12",
    ).with_volume_mapping(tmp_path, "/secrets").with_bind_ports(9093, 1).with_bind_ports(9092, 2).start()
    assert cluster.call_args.kwargs["port"] == 2
    assert cluster.call_args.kwargs["config"] == {
        "num.partitions": "3",
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "super.users": "User:ANONYMOUS",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": " ".join(JAAS.split()),
        "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": "a",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": "b",
        "listener.name.sasl_ssl.ssl.client.auth": "required",
        "ssl.keystore.location": str(tmp_path / "k.p12"),
        "listeners": "SASL_SSL://127.0.0.1:1,BROKER://127.0.0.1:2",
        "listener.security.protocol.map": "SASL_SSL:SASL_SSL,BROKER:PLAINTEXT",
        "inter.broker.listener.name": "BROKER",
    }


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("KAFKA_A_B__C___D", "x", {"a.b_c-d": "x"}),
        ("KAFKA_CFG_NUM_PARTITIONS", "3", {"num.partitions": "3"}),
        ("KAFKA_LOG_CLEANUP_POLICY", "compact,\\\n  delete", {"log.cleanup.policy": "compact,delete"}),
        ("KAFKA_SASL_JAAS_CONFIG", r'M required \ a="\ ";', {"sasl.jaas.config": r'M required  a="\ ";'}),
        ("KAFKA_SSL_KEY_PASSWORD", r"a\ b", {"ssl.key.password": r"a\ b"}),
        ("KAFKA_CREATE_TOPICS", "orders:1:1", {}),
        ("KAFKA_GC_LOG_OPTS", "-Xlog:gc", {}),
        ("KAFKA_HEAP_OPTS", "-Xmx1g", {}),
        ("KAFKA_JMX_PORT", "9101", {}),
        ("KAFKA_VERSION", "3.9.0", {}),
    ],
)
def test_a_variable_sets_the_same_key_as_in_the_image(cluster, name, value, expected):
    plan = Plan(Layout.of({}), {}, {name: value})
    join_lines(plan)
    apply_variables(plan)
    KafkaContainer().with_env(name, value).start()
    assert cluster.call_args.kwargs["config"] == plan.settings == expected


@pytest.mark.parametrize(
    ("options", "env", "said"),
    [
        ({}, {"KAFKA_OPTS": "-Djava.security.auth.login.config=/hidden"}, "KAFKA_OPTS.*_SASL_JAAS_CONFIG"),
        ({}, {"EXTRA_ARGS": "-Djavax.net.ssl.trustStorePassword=hidden"}, "EXTRA_ARGS.*KEYSTORE_LOCATION"),
        ({}, {"KAFKA_SSL_KEYSTORE_FILENAME": "hidden"}, "FILENAME.*KEYSTORE_LOCATION"),
        ({}, {"KAFKA_SSL_KEY_CREDENTIALS": "hidden"}, "CREDENTIALS.*KEYSTORE_LOCATION"),
        ({}, {"KAFKA_CLIENT_PASSWORDS": "hidden"}, "KAFKA_CLIENT_PASSWORDS.*_SASL_JAAS_CONFIG"),
        ({}, {"KAFKA_ZOOKEEPER_SET_ACL": "true"}, "KAFKA_ZOOKEEPER_SET_ACL cannot be applied"),
        ({}, {"KAFKA_LISTENER_NAME_OTHER_PLAIN_SASL_JAAS_CONFIG": JAAS}, "does not match any of the listeners"),
        ({}, {"KAFKA_LISTENER_NAME_PLAINTEXT_SSL_CLIENT_AUTHS": "required"}, "is not a broker setting"),
        ({}, {"KAFKA_ADVERTISED_LISTENERS": "SASL_SSL://localhost:9095"}, "add it to KAFKA_LISTENERS"),
        ({}, {"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:SSL"}, "inter-broker listener must be PLAINTEXT"),
        ({}, {"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKR:SSL"}, "no protocol for the listener BROKER"),
        ({}, {"KAFKA_LISTENERS": "SSL://:9095,BROKER://:9092"}, "no listener on port 9093"),
        ({}, {"KAFKA_LISTENERS": "SSL:9093"}, "is not NAME://HOST:PORT"),
        ({"security_protocol": "TLS"}, {}, "the protocol must be one of"),
        ({"security_protocol": "SASL_SSL", "security": "SSL"}, {}, "set only one"),
    ],
)
def test_security_that_cannot_be_applied_stops_the_start(cluster, options, env, said):
    with pytest.raises(ClusterError, match=said) as raised:
        KafkaContainer(env=env, **options).start()
    assert "hidden" not in str(raised.value)
    cluster.assert_not_called()


def test_an_env_file_is_read_as_testcontainers_reads_it(tmp_path):
    file = tmp_path / ".env"
    file.write_text(
        '# comment\n\nA=1\n  export B = two words  # comment\nC=\'it\\\'s # here\'\nD="x\\n\\"y\\"\nz" # comment\n'
        'E=\nF=${A}-${NOT_SET_ANYWHERE:-else}\nG=a#b\nH=Module required user="x";\nI=#x\nJ=last'
    )
    assert len(dotenv_values(file)) == 10
    assert KafkaContainer().with_env_file(file).env == dotenv_values(file)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_an_env_file_has_no_rules_of_its_own_and_a_name_without_a_value_is_omitted(tmp_path, encoding):
    text = 'A="C:\\bin"\r\nB=secret\xa0\r\nNO_VALUE\r\nC="pass"#word\r\n'
    (tmp_path / ".env").write_bytes(text.encode(encoding))
    assert KafkaContainer().with_env_file(tmp_path / ".env").env == {"A": "C:\bin", "B": "secret", "C": "pass"}


def test_a_missing_env_file_is_an_error(tmp_path):
    with pytest.raises(FileNotFoundError):
        KafkaContainer().with_env_file(tmp_path / ".env")
