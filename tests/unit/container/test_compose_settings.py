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
