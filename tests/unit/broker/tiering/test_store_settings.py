"""The store's settings in a broker's configuration."""

from types import SimpleNamespace

import pytest

from odradek.broker.assembly.tiering import open_tiering
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.config.keys.definition import ConfigError


def test_a_misspelled_option_is_refused(tmp_path):
    settings = {
        "zookeeper.connect": "127.0.0.1:1",
        "remote.log.storage.system.enable": "true",
        "odradek.remote.store": tmp_path.as_uri(),
        "odradek.remote.store.endpont": "http://127.0.0.1:1",
    }
    context = SimpleNamespace(config=KafkaConfig(settings), cluster_id="c", broker_id=0, clock=None)
    with pytest.raises(ConfigError, match=r"odradek\.remote\.store\.endpont is not a setting"):
        open_tiering(context, None, None)
