"""docker/server.properties and the KAFKA_ lines of docker/.env, as a broker of the Compose cluster finds them."""

from urllib.parse import urlsplit

import pytest

from odradek.broker.config.honoured import unknown_keys
from odradek.container.configuration.compose import FOLDER
from odradek.container.configuration.volumes import OWN
from odradek.container.plan import RefusedError
from odradek.network.http_client import _proxy
from tests.support.compose import DOCKER, VARIABLES, services


@pytest.fixture
def plan(container):
    def make(properties=None, lines="", **passed):
        service = services("docker-compose.yml", **passed)["broker-1"]
        for name in service["tmpfs"] + ["/dev/shm"]:
            container.mount(name, kind="tmpfs")
        container.mount(OWN)
        assert (service["env_file"], service["volumes"][1].split(":")[:2]) == (".env", [".", FOLDER])
        container.mount(f"{FOLDER}/docker-compose.yml", (DOCKER / "docker-compose.yml").read_text())
        container.mount(f"{FOLDER}/.env", (DOCKER / ".env").read_text() + lines)
        if properties is not None:
            container.mount(f"{FOLDER}/server.properties", properties)
        return container.plan(**VARIABLES | passed | service["environment"])

    return make


def test_the_tracked_files_alone_cause_no_warning(plan):
    made = plan()
    assert (made.notes, list(unknown_keys(made.settings))) == ([], [])


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_the_file_overrides_what_the_compose_file_sets(plan, encoding):
    made = plan("num.partitions = 6\r\nmin.insync.replicas=1\r\n".encode(encoding))
    assert (made.settings["num.partitions"], made.settings["min.insync.replicas"]) == ("6", "1")
    assert made.notes == ["docker/server.properties sets num.partitions, min.insync.replicas"]


def test_secured_data_is_opened_only_with_logins_or_on_purpose(plan, container):
    for number in range(3):
        assert "security:/security:ro" in services("docker-compose.yml")[f"broker-{number}"]["volumes"]
    container.mount("/security/passwords.properties", "admin=secret\n")
    with pytest.raises(RefusedError, match=r"`make cluster-secure`.*`OPEN_SECURED_DATA=true docker compose up`"):
        plan()
    assert plan(OPEN_SECURED_DATA="true").notes == []
    secure = services("docker-compose.secure.yml")["broker-1"]["environment"]
    protocols = secure["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"]
    assert protocols in plan(f"listener.security.protocol.map={protocols}").settings.values()


def test_the_file_cannot_give_all_brokers_one_id(plan):
    with pytest.raises(RefusedError, match=r"cannot set broker\.id"):
        plan("broker.id=0")


def test_a_variable_is_honoured_or_named(plan):
    lines = 'KAFKA_NUM_PARTITIONS="6"\r\nexport KAFKA_MIN_INSYNC_REPLICAS=1\nKAFKA_LATE=1\n# KAFKA_BROKER_ID=7\n'
    made = plan(lines=lines, KAFKA_NUM_PARTITIONS="6", KAFKA_MIN_INSYNC_REPLICAS="1")
    assert (made.settings["num.partitions"], made.settings["min.insync.replicas"]) == ("6", "2")
    preset, late = made.notes
    assert "KAFKA_MIN_INSYNC_REPLICAS in docker/.env has no effect" in preset
    assert preset.endswith("set min.insync.replicas in docker/server.properties")
    assert "KAFKA_LATE in docker/.env has no effect until" in late


@pytest.mark.parametrize("written", ["2", '"2"', "'2'\r", "2  # as before", '"2" # as before'])
def test_a_variable_that_is_in_effect_causes_no_warning(plan, written):
    assert plan(lines=f"KAFKA_MIN_INSYNC_REPLICAS={written}\n").notes == []


def test_a_changed_variable_is_named_after_a_mere_restart(plan):
    assert plan(lines="KAFKA_NUM_PARTITIONS=6\n", KAFKA_NUM_PARTITIONS="3").notes == [
        "warning: KAFKA_NUM_PARTITIONS in docker/.env has no effect until `docker compose up` is run again"
    ]


def within(container, directories):
    return ",".join(f"{container.root}{each}" for each in directories.split(","))


@pytest.mark.parametrize("source", ["KAFKA_LOG_DIRS", "KAFKA_CFG_LOG_DIRS", "log.dirs"])
@pytest.mark.parametrize(
    ("given", "used"),
    [
        ("/tmp/kafka-logs", OWN),
        ("/tmp", OWN),
        ("/tmp/a/,/dev/shm/b", OWN),
        ("/mnt/../tmp/a", OWN),
        ("/mnt/link/a", OWN),
        ("/tmp/a,/mnt/b", f"/mnt/b,{OWN}"),
        (f"{OWN},/tmp/b", OWN),
        (f"{OWN}/a,/tmp/b", f"{OWN}/a"),
    ],
)
def test_a_log_directory_on_the_tmpfs_gives_way_to_the_volume(plan, container, source, given, used):
    (container.mount("/mnt") / "link").symlink_to(container.path("/tmp"))
    given = within(container, given)
    made = plan(f"{source}={given}") if source.islower() else plan(**{source: given})
    assert made.settings["log.dirs"] == within(container, used)
    [warning] = [each for each in made.notes if each.startswith("warning")]
    assert "on a tmpfs" in warning


@pytest.mark.parametrize(
    "properties",
    [
        "log.dir={}",
        "log.dirs=\nlog.dir={}",
        "log.dir=${{env:DATA}}\n{providers}",
        "log.dirs=${{env:DATA}}\n{providers}",
        "",
    ],
)
def test_other_ways_to_name_the_tmpfs(plan, container, properties):
    given = within(container, "/tmp/kafka-logs")
    providers = "config.providers=env\nconfig.providers.env.class="
    providers += "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
    made = plan(properties.format(given, providers=providers), **{"DATA" if properties else "KAFKA_LOG_DIR": given})
    assert made.settings["log.dirs"] == within(container, OWN)
    assert f"names {given}, on a tmpfs" in made.notes[-1]


@pytest.mark.parametrize("given", ["/tmp/kafka-logs", "/tmp/kafka-logs/a", "/tmpfs", "/tmp/link", f"{OWN}/a,/tmpfs/b"])
@pytest.mark.parametrize("kind", ["ext4", "tmpfs"])
def test_a_log_directory_on_a_volume_is_used(plan, container, given, kind):
    """A folder of the host may be on the host's tmpfs, which outlives the container."""
    container.mount("/tmp/kafka-logs", kind=kind)
    container.path("/tmp/link").symlink_to(container.mount("/tmpfs", kind=kind))
    made = plan(KAFKA_LOG_DIRS=within(container, given), KAFKA_LOG_DIR=within(container, "/tmp/unused"))
    assert (made.settings["log.dirs"], made.notes) == (within(container, given), [])


def test_the_image_alone_uses_a_tmpfs(container):
    given = str(container.mount("/tmp", kind="tmpfs") / "kafka-logs")
    assert container.plan(KAFKA_LOG_DIRS=given).settings["log.dirs"] == given


@pytest.mark.parametrize("name", ["HTTP_PROXY", "http_proxy"])
@pytest.mark.parametrize(
    ("own", "direct"),
    [
        ({}, []),
        ({"no_proxy": "a.example"}, ["a.example"]),
        ({"NO_PROXY": "a.example, b.example"}, ["a.example", "b.example"]),
        ({"NO_PROXY": "a.example", "no_proxy": "b.example"}, ["a.example", "b.example"]),
        ({"no_proxy": "*"}, ["a.example", "b.example"]),
    ],
)
def test_the_clusters_names_and_the_users_bypass_a_proxy(monkeypatch, name, own, direct):
    ours = ["localhost", "127.0.0.1", *services("docker-compose.yml")]
    ours = {*ours, *services("docker-compose.tiered.yml"), *services("docker-compose.monitoring.yml")} - {"data-owner"}
    for broker in ("broker-0", "broker-1", "broker-2"):
        given = own | services("docker-compose.yml", **own)[broker]["environment"]
        monkeypatch.setattr("os.environ", given | {name: "http://127.0.0.1:9"})
        hosts = [*ours, "a.example", "b.example"]
        assert [each for each in hosts if _proxy(urlsplit(f"http://{each}:8081")) is None] == [*ours, *direct]
        assert given["no_proxy"] == given["NO_PROXY"]


def test_hosts_that_the_shell_has_overridden_are_named(plan):
    assert plan(lines='NO_PROXY="a.example, b.example"\r\n', NO_PROXY="a.example, b.example").notes == []
    [note] = plan(lines="no_proxy=a.example\n", no_proxy="b.example").notes
    assert note.startswith("warning: no_proxy in docker/.env has no effect")


@pytest.mark.parametrize("file", ["docker-compose.yml", "docker-compose.kafka.yml"])
def test_zookeeper_is_checked_every_second_from_its_start(file):
    """Within a start period, Docker 25 and later check only every five seconds."""
    check = services(file)["zookeeper"]["healthcheck"]
    assert (check["interval"], check["retries"], "start_period" in check) == ("1s", 300, False)
