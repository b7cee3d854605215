"""Variables and mounted files become the broker's configuration."""

import pytest
import yaml

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.monitoring.logging import log4j
from odradek.container.configuration import variables
from odradek.container.configuration.names import key_of
from odradek.container.configuration.planning import write_files
from odradek.container.plan import Image, RefusedError, Topic
from odradek.log.files.properties_text import parse_properties
from odradek.network.sasl.java_options import java_property
from tests.support.paths import ROOT

ZOOKEEPER = {"KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181"}
BITNAMI = {"KAFKA_CFG_ZOOKEEPER_CONNECT": "zookeeper:2181"}
KRAFT = {
    "KAFKA_NODE_ID": "2000",
    "KAFKA_PROCESS_ROLES": "broker, controller",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "2000@kafka:9093",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
}
REPLICAS = "offsets.topic.replication.factor"


@pytest.mark.parametrize(
    ("variable", "key"),
    [
        ("KAFKA_LOG_RETENTION_HOURS", "log.retention.hours"),
        ("KAFKA_CFG_AUTHORIZER_CLASS_NAME", "authorizer.class.name"),
        (
            "KAFKA_LISTENER_NAME_A__B_SCRAM___SHA___256_SASL_JAAS_CONFIG",
            "listener.name.a_b.scram-sha-256.sasl.jaas.config",
        ),
        ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "listener.name.sasl_ssl.ssl.client.auth"),
        (
            "KAFKA_CFG_LISTENER_NAME_MY_SASL_PLAINTEXT_MAX_CONNECTIONS",
            "listener.name.my.sasl_plaintext.max.connections",
        ),
        ("KAFKA_ZOOKEEPER_CLIENT_CNXN_SOCKET", "zookeeper.clientCnxnSocket"),
        ("KAFKA_CFG_ZOOKEEPER_CLIENTCNXNSOCKET", "zookeeper.clientCnxnSocket"),
    ],
)
def test_the_key_of_a_variable(variable, key):
    assert key_of(variable) == key


def test_no_variables_give_one_broker_on_the_embedded_zookeeper(container):
    plan = container.plan()
    config = KafkaConfig(plan.settings)
    assert plan.embedded
    assert (config["listeners"], config["advertised.listeners"]) == ("PLAINTEXT://:9092", "PLAINTEXT://localhost:9092")
    assert (config.broker_id, config[REPLICAS], config["transaction.state.log.min.isr"]) == (1, 1, 1)
    assert config.log_dirs == [str(container.path("/var/lib/odradek/data"))]


def test_the_repositorys_compose_file_is_taken_literally(container):
    service = yaml.safe_load((ROOT / "docker" / "docker-compose.yml").read_text())["services"]["broker-0"]
    volume = container.mount("/var/lib/odradek/data")
    plan = container.plan(**service["environment"])
    expected = {key_of(name): value for name, value in service["environment"].items() if name.startswith("KAFKA_")}
    added = {"log.dirs": str(volume), "zookeeper.connection.timeout.ms": "40000"}
    assert (plan.settings, plan.notes) == (expected | added, [])


@pytest.mark.parametrize(
    ("given", "listeners", "advertised"),
    [
        ({}, "PLAINTEXT://:9092", None),
        ({"KAFKA_ADVERTISED_LISTENERS": "A://k:1, B://[::1]:2"}, "A://0.0.0.0:1,B://0.0.0.0:2", "A://k:1, B://[::1]:2"),
        ({"KAFKA_ADVERTISED_LISTENERS": "A://${env:H}:1", "KAFKA_LISTENERS": ""}, "A://0.0.0.0:1", "A://${env:H}:1"),
        ({"KAFKA_ADVERTISED_HOST_NAME": "k"}, "PLAINTEXT://:9092", "PLAINTEXT://k:9092"),
        ({"KAFKA_ADVERTISED_HOST_NAME": "::1", "KAFKA_PORT": "1"}, "PLAINTEXT://:1", "PLAINTEXT://[::1]:1"),
        ({"KAFKA_ADVERTISED_HOST_NAME": "k", "KAFKA_ADVERTISED_PORT": "2"}, "PLAINTEXT://:9092", "PLAINTEXT://k:2"),
        ({"KAFKA_HOST_NAME": "127.0.0.1"}, "PLAINTEXT://127.0.0.1:9092", None),
        ({"HOSTNAME_COMMAND": "echo k"}, "PLAINTEXT://:9092", "PLAINTEXT://k:9092"),
        ({"HOSTNAME_COMMAND": "exit 1", "KAFKA_ADVERTISED_HOST_NAME": "k"}, "PLAINTEXT://:9092", "PLAINTEXT://k:9092"),
        (
            {
                "HOSTNAME_COMMAND": "echo k",
                "PORT_COMMAND": "echo $((1 + 1))",
                "KAFKA_LISTENERS": "A://:1",
                "KAFKA_ADVERTISED_LISTENERS": "A://_{HOSTNAME_COMMAND}:_{PORT_COMMAND}",
            },
            "A://:1",
            "A://k:2",
        ),
    ],
)
def test_listeners(container, given, listeners, advertised):
    settings = container.plan(**ZOOKEEPER, **given).settings
    assert (settings["listeners"], settings.get("advertised.listeners")) == (listeners, advertised)


def test_bitnami_binds_9092_whatever_it_advertises(container):
    settings = container.plan(**BITNAMI, KAFKA_CFG_ADVERTISED_LISTENERS="PLAINTEXT://host:29092").settings
    assert settings["listeners"] == "PLAINTEXT://:9092"


def test_service_links_are_dropped(container):
    links = {
        "KAFKA_PORT": "tcp://10.0.0.1:9092",
        "KAFKA_PORT_9092_TCP": "tcp://10.0.0.1:9092",
        "KAFKA_PORT_9092_TCP_ADDR": "10.0.0.1",
        "KAFKA_SERVICE_HOST": "10.0.0.1",
        "KAFKA_SERVICE_PORT_CLIENT": "9092",
        "KAFKA_ZOOKEEPER_SERVICE_PORT": "2181",
        "KAFKA_ODRADEK_HTTP_PORT": "tcp://10.0.0.2:80",
        "KAFKA_JMX_PORT": "tcp://10.0.0.3:5555",
        "ZOOKEEPER_SERVICE_HOST": "10.0.0.4",
        "ZOOM_BRIDGE_PORT_80_TCP_PROTO": "tcp",
        "ZOOM_BRIDGE_SERVICE_PORT_HTTP": "80",
        "ZK_CS_PORT": "tcp://10.0.0.5:2181",
        "ZK_CS_PORT_2181_TCP_PORT": "2181",
        "ZK_CS_SERVICE_HOST": "10.0.0.5",
    }
    with_links, without = container.plan(**links), container.plan()
    assert (with_links.settings, with_links.notes) == (without.settings, without.notes)


@pytest.mark.parametrize(
    ("given", "mount", "image", "replicas"),
    [
        ({}, None, Image.STANDARD, None),
        ({"KAFKA_CFG_NUM_PARTITIONS": "2"}, None, Image.BITNAMI, "1"),
        ({"ALLOW_PLAINTEXT_LISTENER": "yes"}, None, Image.BITNAMI, "1"),
        ({}, "/bitnami", Image.BITNAMI, "1"),
        ({"KAFKA_CREATE_TOPICS": "a:1:1"}, None, Image.WURSTMEISTER, "1"),
        ({"KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "2"}, "/kafka", Image.WURSTMEISTER, "2"),
        (
            {"KAFKA_CREATE_TOPICS": "a:1:1", "ALLOW_PLAINTEXT_LISTENER": "1"},
            "/var/lib/kafka/data",
            Image.STANDARD,
            None,
        ),
        ({"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:1"}, None, Image.STANDARD, "1"),
        ({"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:1", "KAFKA_BROKER_ID": "1"}, None, Image.STANDARD, None),
        ({"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:1,HOST://localhost:2"}, None, Image.STANDARD, None),
    ],
)
def test_internal_topics_have_one_replica_only_where_the_original_had(container, given, mount, image, replicas):
    if mount:
        container.mount(mount)
    plan = container.plan(**ZOOKEEPER, **given)
    assert (plan.image, plan.settings.get(REPLICAS)) == (image, replicas)


def test_bitnami_aliases_win_and_other_plain_variables_are_ignored(container):
    plan = container.plan(
        **BITNAMI,
        KAFKA_CFG_NUM_PARTITIONS="2",
        KAFKA_NUM_PARTITIONS="3",
        KAFKA_MAX_MESSAGE_BYTES="5000",
        KAFKA_LOG_RETENTION_MS="1",
        KAFKA_ODRADEK_HTTP_PORT="8080",
    )
    wanted = {"num.partitions": "3", "message.max.bytes": "5000", "odradek.http.port": "8080"}
    assert wanted.items() <= plan.settings.items()
    assert "log.retention.ms" not in plan.settings
    assert "KAFKA_LOG_RETENTION_MS has no effect: the Bitnami image ignores it" in plan.notes


def test_a_stray_bitnami_variable_does_not_disable_the_others(container):
    settings = container.plan(**ZOOKEEPER, ALLOW_PLAINTEXT_LISTENER="yes", KAFKA_MIN_INSYNC_REPLICAS="2").settings
    assert settings["min.insync.replicas"] == "2"


@pytest.mark.parametrize(
    "directory", ["/etc/odradek", "/mnt/shared/config", "/opt/kafka/config", "/opt/bitnami/kafka/config"]
)
def test_variables_win_over_a_mounted_file(container, directory):
    text = "zookeeper.connect=zookeeper\r\nnum.partitions=2\r\nbroker.rack=süd\r\n"
    container.mount(f"{directory}/server.properties", text.encode("utf-16"))
    settings = container.plan(KAFKA_NUM_PARTITIONS="3").settings
    assert (settings["zookeeper.connect"], settings["num.partitions"], settings["broker.rack"]) == (
        "zookeeper",
        "3",
        "süd",
    )


def test_bitnamis_mounted_file_replaces_the_variables(container):
    container.mount("/bitnami/kafka/config/server.properties", "zookeeper.connect=zookeeper\nnum.partitions=2")
    assert container.plan(KAFKA_CFG_NUM_PARTITIONS="3").settings["num.partitions"] == "2"
    with pytest.raises(RefusedError, match="KAFKA_CFG_SUPER_USERS affects security"):
        container.plan(KAFKA_CFG_SUPER_USERS="User:ann")


def test_two_mounted_files_need_a_choice(container):
    container.mount("/etc/odradek/server.properties", "num.partitions=2")
    other = container.mount("/mnt/shared/config/server.properties", "num.partitions=3")
    with pytest.raises(RefusedError, match=r"both .* are mounted"):
        container.plan()
    assert container.plan(ODRADEK_MOUNTED=str(other)).settings["num.partitions"] == "3"


def test_values_reach_the_private_file_unchanged(container):
    values = {"KAFKA_SSL_KEY_PASSWORD": " a\\b\r\nü=#😀", "KAFKA_LOG_DIRS": "${file:/run/x.properties:dir}"}
    plan = container.plan(**values)
    write_files(plan)
    written = parse_properties(plan.layout.effective.read_text())
    assert {name: written[key_of(name)] for name in values} == values
    assert plan.layout.effective.stat().st_mode & 0o777 == 0o600


def test_file_variables(container):
    secret, levels = container.mount("/run/secrets/key", "\ufeffs3cret \n"), container.mount("/levels", "")
    settings = container.plan(
        KAFKA_SSL_KEY_PASSWORD="other",
        KAFKA_SSL_KEY_PASSWORD_FILE=str(secret),
        KAFKA_ODRADEK_LOG_LOG4J_FILE=str(levels),
    ).settings
    assert (settings["ssl.key.password"], settings["odradek.log.log4j.file"]) == ("s3cret ", str(levels))
    with pytest.raises(RefusedError, match="is empty"):
        container.plan(KAFKA_CLIENT_PASSWORDS_FILE=str(levels))


def test_commands_for_id_and_rack(container):
    settings = container.plan(
        **ZOOKEEPER, BROKER_ID_COMMAND="echo ${POD##*-}", POD="k-4", RACK_COMMAND="echo a"
    ).settings
    assert (settings["broker.id"], settings["broker.rack"]) == ("4", "a")
    assert container.plan(**ZOOKEEPER, BROKER_ID_COMMAND="echo 4", KAFKA_BROKER_ID="5").settings["broker.id"] == "5"
    assert (
        container.plan(**BITNAMI, KAFKA_BROKER_ID_COMMAND="echo 4", KAFKA_CFG_BROKER_ID="5").settings["broker.id"]
        == "4"
    )


def test_an_empty_broker_id_is_generated(container):
    assert KafkaConfig(container.plan(**ZOOKEEPER, KAFKA_BROKER_ID="").settings).broker_id == -1


def test_a_command_has_a_time_limit(container, monkeypatch):
    monkeypatch.setattr(variables, "COMMAND_TIMEOUT_S", 0.05)
    with pytest.raises(RefusedError, match="RACK_COMMAND did not finish"):
        container.plan(RACK_COMMAND="exec sleep 30")


@pytest.mark.parametrize("separator", ["\n", "$'\\n'", "$'\n'"])
def test_topics(container, separator):
    text = "a:1:3\n  b:2:1:compact,delete\nc:1:1:delete --config=retention.ms=5\n"
    assert container.plan(KAFKA_CREATE_TOPICS=text, KAFKA_CREATE_TOPICS_SEPARATOR=separator).topics == [
        Topic("a", 1, 3, {}),
        Topic("b", 2, 1, {"cleanup.policy": "compact,delete"}),
        Topic("c", 1, 1, {"cleanup.policy": "delete", "retention.ms": "5"}),
    ]


def test_log_levels(container):
    container.mount("/mnt/shared/config/log4j.properties", "log4j.rootLogger=INFO, stdout\nlog4j.logger.kafka=DEBUG")
    plan = container.plan(
        KAFKA_LOG4J_OPTS="-Dlog4j.configuration=file:/opt/kafka/config/log4j.properties",
        KAFKA_LOG4J_ROOT_LOGLEVEL="WARN",
        KAFKA_LOG4J_LOGGERS="kafka.controller=ERROR, kafka.log.LogCleaner=OFF",
        LOG4J_LOGGER_KAFKA_AUTHORIZER_LOGGER="DEBUG, authorizerAppender",
    )
    write_files(plan)
    assert log4j.read(log4j.find(plan.layout.effective, None, plan.exports)) == {
        "root": "WARN",
        "kafka": "DEBUG",
        "kafka.controller": "ERROR",
        "kafka.log.LogCleaner": "OFF",
        "kafka.authorizer.logger": "DEBUG",
    }


@pytest.mark.parametrize(("session_ms", "wait_ms"), [(None, "40000"), ("6000", "40000"), ("90000", None)])
def test_a_short_session_does_not_shorten_the_wait_for_zookeeper(container, session_ms, wait_ms):
    given = {"KAFKA_ZOOKEEPER_SESSION_TIMEOUT_MS": session_ms} if session_ms else {}
    assert container.plan(**ZOOKEEPER, **given).settings.get("zookeeper.connection.timeout.ms") == wait_ms


def test_jvm_variables_are_noted_and_their_system_properties_kept(container):
    plan = container.plan(
        **ZOOKEEPER,
        KAFKA_HEAP_OPTS="-Xmx1g",
        KAFKA_OPTS="-javaagent:/jmx.jar=7071:/jmx.yml -Da=it's\\$1",
        EXTRA_ARGS="-Dzookeeper.client.secure=true",
        KAFKA_CUB_ZK_TIMEOUT="90",
    )
    of_broker = plan.environment | plan.exports
    assert java_property(of_broker, "a", literal=True) == "it's\\$1"
    assert java_property(of_broker, "zookeeper.client.secure") == "true"
    assert [note.split()[:3] for note in plan.notes] == [["KAFKA_HEAP_OPTS", "has", "no"], ["the", "Java", "agent"]]
    assert plan.settings["zookeeper.connection.timeout.ms"] == "90000"
    assert "heap.opts" not in plan.settings


def test_a_single_kraft_node_keeps_its_authorizer(container):
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    plan = container.plan(**KRAFT, KAFKA_AUTHORIZER_CLASS_NAME=authorizer, CLUSTER_ID="abc")
    config = KafkaConfig(plan.settings)
    assert (plan.embedded, plan.cluster_id, config.broker_id) == (True, "abc", 2000)
    assert config["authorizer.class.name"] == "kafka.security.authorizer.AclAuthorizer"
    assert [each.listener_name for each in config.listeners] == ["PLAINTEXT"]
    assert not [key for key in plan.settings if key.startswith("controller.")]


def test_a_dynamic_quorum_of_this_node_alone(container):
    given = KRAFT | {"KAFKA_CONTROLLER_QUORUM_VOTERS": "", "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "kafka:9093"}
    assert container.plan(**given, HOSTNAME="kafka").embedded
    with pytest.raises(RefusedError, match="may be another node"):
        container.plan(**given, HOSTNAME="kafka-2")


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        (KRAFT | {"KAFKA_PROCESS_ROLES": "broker"}, "several nodes"),
        (KRAFT | {"KAFKA_PROCESS_ROLES": "controller"}, "several nodes"),
        (KRAFT | {"KAFKA_CONTROLLER_QUORUM_VOTERS": "2000@a:1,2@b:1"}, "has 2 controllers"),
        (KRAFT | {"KAFKA_CONTROLLER_QUORUM_VOTERS": "2@b:1"}, "is node 2, not this node"),
        (KRAFT | {"KAFKA_LISTENERS": "CONTROLLER://:9093"}, "only the KRaft controller listener"),
        (KRAFT | ZOOKEEPER, "both process.roles and zookeeper.connect"),
        ({"KAFKA_ZOOKEEPER_CONNECT": ""}, "missing or empty"),
        ({"KAFKA_ZOOKEEPER_CONECT": "zookeeper"}, "zookeeper.conect is set"),
        ({"ZOOKEEPER_CONNECT": "zookeeper"}, "ZOOKEEPER_CONNECT is set"),
        ({"KAFKA_ADVERTISED_LISTENERS": "${env:ALL}"}, "set KAFKA_LISTENERS"),
        ({"KAFKA_BROKER_RACK": "_{PORT_COMMAND}"}, "PORT_COMMAND is not set"),
        ({"HOSTNAME_COMMAND": "no-such-program s3cret | cat"}, "needs no-such-program"),
        ({"RACK_COMMAND": "echo s3cret; echo s3cret >&2; exit 3"}, "status 3"),
        ({"RACK_COMMAND": "true"}, "printed nothing"),
        ({"CUSTOM_INIT_SCRIPT": "echo s3cret"}, "is not run"),
        ({"KAFKA_CREATE_TOPICS": "a:1"}, "is not name:partitions:replicas"),
        ({"KAFKA_CREATE_TOPICS": "a b:1:1"}, "KAFKA_CREATE_TOPICS: "),
        ({"KAFKA_LOG4J_LOGGERS": "kafka"}, "takes entries like"),
        ({"JAVA_TOOL_OPTIONS": '-Dpassword="s3cret'}, "quote that is not closed"),
        ({"ODRADEK_MOUNTED": "/no/such/file"}, "cannot read /no/such/file"),
        ({"KAFKA_CLIENT_PASSWORDS_FILE": "/no/such/file"}, "cannot read /no/such/file"),
        (BITNAMI | {"ALLOW_PLAINTEXT_LISTENER": "no"}, "forbids"),
        (BITNAMI | {"KAFKA_AUTHORIZER_CLASS_NAME": "a:B"}, "rename it to KAFKA_CFG_AUTHORIZER_CLASS_NAME"),
        (BITNAMI | {"KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND": "true"}, "affects security"),
        (BITNAMI | {"KAFKA_SSL_KEY_PASSWORD": "s3cret"}, "affects security"),
        (BITNAMI | {"KAFKA_CFG_LISTENERS": "${env:LISTENERS}"}, "cannot be placeholders"),
    ],
)
def test_refusals_name_the_cause_and_no_secret(container, given, cause):
    with pytest.raises(RefusedError, match=cause) as refused:
        container.plan(**given)
    assert "s3cret" not in str(refused.value)


def test_an_init_script_is_refused(container):
    container.mount("/docker-entrypoint-initdb.d/acls.sh", "true")
    with pytest.raises(RefusedError, match=r"acls\.sh is not run"):
        container.plan()
