"""A broker that has served a topic in Metadata never reports it as unknown while it exists, even after a restart."""

from __future__ import annotations

from typing import Any

from odradek.controller.zk.znodes import paths
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import decode_response
from odradek.network.protocol.messages.metadata import MetadataRequest, MetadataRequestTopic
from odradek.network.server.requests.request import Request
from odradek.network.socket_wrappers import ConnectionFailed
from tests.simulation.invariants import Invariant
from tests.simulation.real.brokers import Cluster
from tests.simulation.real.client import Client
from tests.simulation.real.history import History
from tests.simulation.real.runtime import Process
from tests.simulation.real.znodes import Znodes

_UNKNOWN = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)


class KnownTopics:
    """A `Tap` of the network. A topic that is marked for deletion no longer counts as existing."""

    response_apis = (ApiKey.METADATA,)

    def __init__(self, cluster: Cluster, znodes: Znodes, history: History) -> None:
        self._cluster = cluster
        self._znodes = znodes
        self._history = history
        self._served: dict[str, dict[str, bytes]] = {}
        """By host: the names and ids of the topics that it has served."""
        self._decoded: dict[tuple[int, bytes], Any] = {}

    def asked(self, broker: Process, request: Request) -> None: ...

    def answered(self, broker: Process, request: Request, frame: bytes) -> None:
        body = request.header.api_version, frame[4:]
        if body not in self._decoded:
            self._decoded[body] = decode_response(request.header, frame).topics
        served = self._served.setdefault(broker.name, {})
        unknown = set(served) if request.message.topics is None else set()
        for topic in self._decoded[body]:
            if topic.error_code in _UNKNOWN:
                unknown.update(name for name, known in served.items() if name == topic.name or known == topic.topic_id)
                continue
            unknown.discard(topic.name)
            # Older versions have no id in the response, whose broker may have been started again since.
            if topic.partitions and broker.broker.process is broker:
                served[topic.name] = broker.broker.server.context.metadata_cache.topic_id(topic.name)
        nodes = self._cluster.zookeeper.nodes
        for name in sorted(unknown):
            exists = paths.topic(name) in nodes and f"{paths.DELETE_TOPICS}/{name}" not in nodes
            if exists and served[name] == self._znodes.topic_ids[name][-1]:
                self._history.broken(
                    Invariant.KNOWN_TOPICS, f"{broker.name} has served {name}, and now does not know it"
                )


class MetadataPoller(Client):
    """Asks one broker for a topic, by name, by id or among all: every 5 ms at first after each new connection."""

    def __init__(self, cluster: Cluster, name: str, history: History, broker: int, topic: str) -> None:
        super().__init__(cluster, name, history)
        self._broker = broker
        self._forms = [[MetadataRequestTopic(name=topic)], None]

    def work(self) -> None:
        responses = 0
        while self.more():
            request = MetadataRequest(topics=self.rng.choice(self._forms), allow_auto_topic_creation=False)
            try:
                topics = self.ask(self._broker, request, 12).topics
            except ConnectionFailed:
                responses = 0
                self.pause(40)
                continue
            if request.topics and len(self._forms) == 2 and not topics[0].error_code:
                self._forms.append([MetadataRequestTopic(name=None, topic_id=topics[0].topic_id)])
            responses += 1
            self.pause(5 if responses < 4 else 600)
