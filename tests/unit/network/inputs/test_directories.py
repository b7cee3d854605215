"""No data lands in a folder whose name is a mistake."""

import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError
from odradek.broker.server.command_line import refuse_stray_text, require_log_dirs
from odradek.cli.servers import dev, zookeeper
from odradek.processes.count import supervised_config

MISTAKES = {
    "~/data": "starts with ~",
    "~ann/data": "starts with ~",
    '"data"': "has quotes",
    "'my data'": "has quotes",
    "\u201cdata\u201d": "has quotes",
    "data  # the large disk": "has a comment",
    "data ; was /old": "has a comment",
    "data // large": "has a comment",
    "$HOME/data": "has a variable",
    "data/${HOSTNAME}": "has a variable",
    "%APPDATA%/data": "has a variable",
    "C:kafkadata": "has lost its backslashes",
}


@pytest.fixture(autouse=True)
def elsewhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def check(settings):
    require_log_dirs(KafkaConfig({"zookeeper.connect": "127.0.0.1:1", "log.dir": "good", **settings}))


@pytest.mark.parametrize("key", ["log.dirs", "log.dir", "odradek.log.dir"])
@pytest.mark.parametrize("path", MISTAKES)
def test_a_mistake_is_refused_unless_its_directory_has_data(key, path):
    with pytest.raises(ConfigError, match=f"^{key}: the path .* {MISTAKES[path]}"):
        check({key: path})
    assert supervised_config({"zookeeper.connect": "127.0.0.1:1", "log.dir": "good", key: path}, 2) is None
    Path(path).mkdir(parents=True)
    Path(path, "meta.properties").touch()
    check({key: path})


def test_each_directory_needs_data_of_its_own():
    Path("~/old/odradek-processes").mkdir(parents=True)
    Path("~/empty").mkdir()
    check({"log.dirs": "~/old/odradek-processes/2", "odradek.log.dir": "~/old/process-2"})
    for listed in ("~/old,~/new", "good, ~/empty", "good, # more to come"):
        with pytest.raises(ConfigError, match=r"^log\.dirs: the path (~/new|~/empty|# more)"):
            check({"log.dirs": listed})


@pytest.mark.parametrize("path", ["my data", "disk#1", "ann's", "a/~b", "C:/data", "//host/d$/data", "Project #2/new"])
def test_ordinary_names_are_accepted(path):
    Path("Project #2/notes").mkdir(parents=True)
    check({"log.dirs": path, "ssl.key.password": '"~pass" # word'})


def test_the_server_creates_nothing(tmp_path):
    Path("server.properties").write_text("zookeeper.connect=127.0.0.1:1\nlog.dirs=~/data  # the large disk\n")
    command = [sys.executable, "-m", "odradek", "server", "--config", "server.properties"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert (done.returncode, "log.dirs: the path ~/data" in done.stderr) == (2, True)
    assert [each.name for each in tmp_path.iterdir()] == ["server.properties"]


@pytest.mark.parametrize("command", [dev.command, zookeeper.command])
def test_an_option_whose_tilde_the_shell_has_left(command):
    done = CliRunner().invoke(command, ["--data-dir=~/data", "--port=-1"])
    assert "--data-dir: the path ~/data starts with ~" in done.output


@pytest.mark.parametrize(
    ("key", "value"),
    [("broker.rack", '"east"'), ("super.users", "User:ann # admin"), ("zookeeper.connect", "127.0.0.1:1/kafka # own")],
)
def test_a_new_broker_takes_no_name_with_quotes_or_a_comment(key, value):
    config = KafkaConfig({"zookeeper.connect": "127.0.0.1:1", "log.dirs": ".", key: value})
    with pytest.raises(ConfigError, match=f"{key} has quotes or a comment"):
        refuse_stray_text(config)
    Path("meta.properties").touch()
    refuse_stray_text(config)
