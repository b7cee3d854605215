"""The errors of the Python API name its arguments, not the flags of commands."""

from types import SimpleNamespace

import pytest

from odradek.cli.servers import dev
from odradek.client.cures import CURES, describe
from odradek.client.errors import CommandError
from odradek.cluster.advice import for_python
from odradek.network.protocol.errors import ErrorCode


@pytest.mark.parametrize("code", CURES, ids=lambda code: code.name)
def test_no_cure_names_a_flag_or_a_command(code):
    text = for_python(describe(code, "The disk of broker 1 is full" if code is ErrorCode.NOT_ENOUGH_REPLICAS else None))
    assert code.name in text
    assert "--" not in text
    assert "`odradek" not in text


def test_the_rest_of_a_cure_and_the_users_words_stay():
    assert "need offsets.topic.replication.factor=1" in for_python(describe(ErrorCode.COORDINATOR_NOT_AVAILABLE, None))
    assert for_python("topic --if-not-exists: no leader") == "topic --if-not-exists: no leader"


def test_a_port_that_a_dev_cluster_has(monkeypatch):
    other = SimpleNamespace(directory=None, ports=[9092], bootstrap="127.0.0.1:9092")
    monkeypatch.setattr(dev, "running_clusters", lambda: [other])
    monkeypatch.setattr(dev, "is_listening", lambda host, port: True)
    with pytest.raises(CommandError) as refusal:
        dev._refuse_a_second(range(9092, 9093), None)
    assert for_python(str(refusal.value)).endswith("or choose another port with port=, or free ports with port=0")
