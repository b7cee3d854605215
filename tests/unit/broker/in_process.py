"""A whole broker in this process, called over its socket."""

import contextlib

from benchmarks.request_path import HOST, running_broker
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from tests.support import wire
from tests.support.polling import eventually

KAFKA4 = {
    "odradek.initial.features": "kafka4",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
}


class InProcessBroker:
    def __init__(self, server, port):
        self.server, self.context = server, server.context
        self.host, self.port = HOST, port

    def call(self, message, version):
        return wire.call(self, message, version)

    def try_create(self, name, partitions=1, configs=None, timeout_ms=20_000, **options):
        """The topic's result in a CreateTopics response."""
        eventually(lambda: self.context.is_controller, "the election")
        entries = [CreatableTopicConfig(name=key, value=value) for key, value in (configs or {}).items()]
        topic = CreatableTopic(name=name, num_partitions=partitions, replication_factor=1, configs=entries)
        return self.call(CreateTopicsRequest(topics=[topic], timeout_ms=timeout_ms, **options), 7).topics[0]

    def create(self, name, partitions=1, configs=None):
        """Create a topic and return its id."""
        result = self.try_create(name, partitions, configs)
        assert result.error_code == 0, result
        return result.topic_id


@contextlib.contextmanager
def in_process_broker(directory, zookeeper, settings=None):
    with running_broker(directory, zookeeper, {"controlled.shutdown.enable": "false", **(settings or {})}) as started:
        yield InProcessBroker(*started)
