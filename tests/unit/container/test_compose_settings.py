"""docker/server.properties and the KAFKA_ lines of docker/.env, as a broker of the Compose cluster finds them."""

import pytest

from odradek.broker.config.honoured import unknown_keys
from odradek.container._compose import FOLDER
from odradek.container.plan import RefusedError
from tests.support.compose import DOCKER, VARIABLES, services


@pytest.fixture
def plan(container):
    def make(properties=None, lines="", **passed):
        service = services("docker-compose.yml")["broker-1"]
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


@pytest.mark.parametrize("file", ["docker-compose.yml", "docker-compose.kafka.yml"])
def test_zookeeper_is_checked_every_second_from_its_start(file):
    """Within a start period, Docker 25 and later check only every five seconds."""
    check = services(file)["zookeeper"]["healthcheck"]
    assert (check["interval"], check["retries"], "start_period" in check) == ("1s", 300, False)
