"""A whole broker in this process, called over its socket."""

import contextlib

from benchmarks.request_path import HOST, running_broker
from odradek.network.client.connection import Connection
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreatableTopicConfig, CreateTopicsRequest
from tests.support.cluster import CLOCK
from tests.support.polling import eventually


class InProcessBroker:
    def __init__(self, server, port):
        self.server, self.context, self.port = server, server.context, port

    def call(self, message, version):
        with Connection(HOST, self.port, "test", CLOCK, 10_000, 30_000) as connection:
            return connection.call(message, version)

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
