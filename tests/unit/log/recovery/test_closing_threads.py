"""A stop syncs many unflushed logs on several threads, unless the operator has set their number."""

from unittest.mock import Mock

import pytest

from odradek.broker.assembly.storage import stop_log_manager
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.log.recovery import log_dir_loading
from odradek.log.topic_partition import TopicPartition
from tests.unit.log.harness import append
from tests.unit.log.management.manager_harness import Broker, new

KEY = "num.recovery.threads.per.data.dir"


@pytest.mark.parametrize(
    ("unflushed", "static", "dynamic", "pools"),
    [(1, {}, {}, []), (9, {}, {}, [8]), (9, {KEY: "1"}, {}, []), (9, {}, {KEY: "1"}, []), (9, {KEY: "3"}, {}, [3])],
)
def test_the_threads_follow_the_unflushed_logs(tmp_path, monkeypatch, unflushed, static, dynamic, pools):
    monkeypatch.setattr(log_dir_loading, "_LOGS_PER_THREAD", 1)
    monkeypatch.setattr(log_dir_loading, "ThreadPoolExecutor", pool := Mock(wraps=log_dir_loading.ThreadPoolExecutor))
    manager = Broker(tmp_path).start()
    config = KafkaConfig({"zookeeper.connect": "127.0.0.1:1", **static})
    config.use_dynamic({}, dynamic)
    manager.set_recovery_threads(config.get_int(KEY))
    logs = [new(manager, TopicPartition("t", number)) for number in range(9)]
    for log in logs[:unflushed]:
        append(log, b"x")
    stop_log_manager(config, manager)
    assert [call.args[0] for call in pool.call_args_list] == pools
    assert sum(log.recovery_point for log in logs) == unflushed
    assert (tmp_path / ".kafka_cleanshutdown").exists()
