"""installation/mounts.sh finds the directories that the broker will use."""

import subprocess

import pytest

from odradek.broker.config.kafka_config import KafkaConfig
from odradek.log.files.properties_text import parse_properties
from tests.support.paths import ROOT
from tests.support.platforms import linux_only

pytestmark = linux_only("systemd")


@pytest.mark.parametrize(
    "text",
    ["log.dir=/a\n", "log.dir = /a,/b\r\n#log.dirs=/c\r\n", "log.dirs=/a\nlog.dir=/b\n", "log.dir=/b\nlog.dirs:/a"],
)
def test_the_directories_are_the_brokers(tmp_path, text):
    (tmp_path / "server.properties").write_text(text)
    script = ROOT / "docs/operations/installation/mounts.sh"
    # Every directory counts as mounted, so that nothing asks this machine's systemd.
    command = ["bash", "-c", 'mountpoint() { :; }; . "$0" "$1"', script, tmp_path / "server.properties"]
    printed = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout
    assert printed.split() == KafkaConfig(parse_properties(text) | {"zookeeper.connect": "z"}).log_dirs
