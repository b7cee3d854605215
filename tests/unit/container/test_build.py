"""The Compose files and the images' installer, without a container engine."""

import importlib.util
import tomllib
from fnmatch import fnmatch
from zipfile import ZipFile

import pytest
import yaml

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


def test_a_wheelhouse_is_used_only_if_asked_for_and_current(tmp_path, monkeypatch):
    spec = importlib.util.spec_from_file_location("install", DOCKER / "install.py")
    install = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(install)
    install.SOURCES = install.WHEELHOUSE = tmp_path
    monkeypatch.setattr("subprocess.call", " ".join)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with ZipFile(tmp_path / "odradek-1.0-cp311-abi3-macosx_13_0_arm64.whl", "w") as wheel:
        wheel.writestr("odradek/code.py", "old\n")
    (tmp_path / "code.py").write_bytes(b"old\r\n")
    monkeypatch.setenv("PIP_ARGS", "--no-index")
    assert install.main("odradek").endswith("/odradek-1.0-py3-none-any.whl")
    (tmp_path / "code.py").write_text("new\n")
    with pytest.raises(SystemExit, match=r"code\.py has changed.*make wheelhouse"):
        install.main("odradek")
    monkeypatch.setenv("PIP_ARGS", "")
    assert install.main("odradek").endswith(f"--disable-pip-version-check {tmp_path}")


@pytest.mark.parametrize(
    ("overlays", "host"), [("secure", "127.0.0.1"), ("secure monitoring", "0.0.0.0"), ("monitoring secure", "0.0.0.0")]
)
def test_only_monitoring_opens_the_http_port_of_a_secure_broker(container, overlays, host):
    variables = services("docker-compose.yml")["broker-0"]["environment"]
    for name in overlays.split():
        variables |= services(f"docker-compose.{name}.yml")["broker-0"]["environment"]
    del variables["ODRADEK_MOUNTED"]  # the certificates service writes that file
    settings = container.plan(**variables).settings
    assert (settings["odradek.http.host"], settings["odradek.console.access"]) == (host, "off")
