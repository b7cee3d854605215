"""The Compose files and the images' installer, without a container engine."""

import importlib.util
import subprocess
import sys
import tomllib
from fnmatch import fnmatch
from zipfile import ZipFile

import pytest
import yaml

from odradek.broker.security.zookeeper_options import zookeeper_login
from odradek.dev.security.zookeeper_login import SERVER_OPTIONS
from tests.support.compose import DOCKER, VARIABLES, services
from tests.support.paths import ROOT


def test_both_ways_name_the_same_project():
    assert yaml.safe_load((ROOT / "compose.yaml").read_text())["name"] == VARIABLES["COMPOSE_PROJECT_NAME"]


@pytest.mark.parametrize("overlay", ["monitoring", "secure", "spark", "tiered"])
def test_each_tag_is_built_once_and_never_pulled(overlay):
    base, added = services("docker-compose.yml"), services(f"docker-compose.{overlay}.yml")
    del base["data-owner"]  # runs without an overlay
    merged = [base.get(name, {}) | added.get(name, {}) for name in base | added]
    ours = [each for each in merged if each["image"].startswith("odradek")]
    assert sorted(each["image"] for each in ours if "build" in each) == sorted({each["image"] for each in ours})
    assert {each.get("pull_policy") for each in ours} == {"never"}


def test_the_build_is_sent_every_file_of_the_wheel():
    wanted = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["hatch"]["build"]["only-include"]
    patterns = (ROOT / ".dockerignore").read_text().splitlines()
    assert [name for name in wanted if not any(fnmatch(f"!{name}", each) for each in patterns if each != "*")] == []


@pytest.fixture
def install(tmp_path, monkeypatch):
    """The installer with a wheelhouse, in a base without a compiler. Its checks end as `verdicts` says."""
    spec = importlib.util.spec_from_file_location("install", DOCKER / "install.py")
    install = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(install)
    install.SOURCES = install.WHEELHOUSE = tmp_path
    install.commands, install.verdicts = [], [0]

    def call(command):
        if "-c" in command:
            return install.verdicts.pop(0)
        install.commands.append(" ".join(command))
        return 0

    monkeypatch.setattr("subprocess.call", call)
    monkeypatch.setattr("shutil.which", lambda program: program == "apt-get")
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with ZipFile(tmp_path / "odradek-1.0-cp311-abi3-macosx_13_0_arm64.whl", "w") as wheel:
        wheel.writestr("odradek/code.py", "old\n")
    (tmp_path / "code.py").write_bytes(b"old\r\n")
    monkeypatch.setenv("PIP_ARGS", "--no-index")
    return install


def test_a_wheelhouse_is_used_only_if_asked_for_and_current(install, tmp_path, monkeypatch):
    install.verdicts = [0, 0]
    assert install.main("odradek") == 0
    [command] = install.commands
    assert command.endswith("/odradek-1.0-py3-none-any.whl")
    (tmp_path / "code.py").write_text("new\n")
    with pytest.raises(SystemExit, match=r"code\.py has changed.*make wheelhouse"):
        install.main("odradek")
    monkeypatch.setenv("PIP_ARGS", "")
    assert install.main("odradek") == 0
    assert install.commands[-1].endswith(f"--disable-pip-version-check {tmp_path}")


@pytest.mark.parametrize("verdict", [0, 1])
def test_an_image_is_compiled_or_fails_if_the_wheel_does_not_load(install, tmp_path, verdict):
    install.verdicts = [1, verdict]
    assert install.main("odradek") == verdict
    assert "gcc libc6-dev" in install.commands[-2]
    assert install.commands[-1].endswith(f"--force-reinstall --no-deps {tmp_path}")


@pytest.mark.parametrize(
    ("overlays", "host"),
    [
        ("secure", "127.0.0.1"),
        ("secure monitoring", "127.0.0.1"),
        ("monitoring secure", "127.0.0.1"),
        ("secure secure-monitoring", "0.0.0.0"),
        ("secure-monitoring secure", "0.0.0.0"),
    ],
)
def test_only_secure_monitoring_opens_the_http_port_of_a_secure_broker(container, overlays, host):
    variables = services("docker-compose.yml")["broker-0"]["environment"]
    for name in overlays.split():
        variables |= services(f"docker-compose.{name}.yml").get("broker-0", {}).get("environment", {})
    del variables["ODRADEK_MOUNTED"]  # the certificates service writes that file
    settings = container.plan(**variables).settings
    assert (settings["odradek.http.host"], settings["odradek.console.access"]) == (host, "off")
    assert ("odradek.http.password.file" in settings) == (host == "0.0.0.0")


def test_the_secure_clusters_zookeeper_and_brokers_share_a_lasting_login(tmp_path):
    """ZooKeeper keeps running when the files are made again, so the password must stay."""
    arguments = ["files", f"--root={tmp_path}", "--host-bootstrap=127.0.0.1:9092", "--host-directory=/there"]
    secure, passwords = services("docker-compose.secure.yml"), set()
    for _ in range(2):
        subprocess.run([sys.executable, "-m", "odradek.dev.compose", *arguments], check=True, timeout=60)
        for number in range(3):
            options = secure[f"broker-{number}"]["environment"]["KAFKA_OPTS"].replace("=/", f"={tmp_path}/")
            login = zookeeper_login(needed=True, environment={"KAFKA_OPTS": options})
            passwords.add(login["sasl_options"]["password"])
    (password,) = passwords
    assert f'user_broker="{password}"' in (tmp_path / "security/zookeeper.jaas").read_text()
    assert not (tmp_path / "security/host/zookeeper.jaas").exists()
    assert set(SERVER_OPTIONS) < set(secure["zookeeper"]["environment"]["JAVA_TOOL_OPTIONS"].split())
