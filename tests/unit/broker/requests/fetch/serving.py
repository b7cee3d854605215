"""A replica manager without threads, whose Fetch requests are served as a broker's are."""

from types import SimpleNamespace

from odradek.broker.api.fetch import handle
from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.leader.isolation import Isolation
from odradek.broker.requests.contract import POOL
from odradek.broker.requests.fetch_session_cache import Bounds, SessionCache
from odradek.broker.security.authorization import ResourceType
from odradek.log.records.append_types import AppendOrigin
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.api import API, ApiKey
from odradek.network.protocol.file_range import is_file_range
from odradek.network.protocol.header import RequestHeader, decode_response
from odradek.network.protocol.messages.leader_and_isr import (
    LeaderAndIsrPartitionState,
    LeaderAndIsrRequest,
    LeaderAndIsrTopicState,
)
from odradek.network.server.connections.connection_info import ConnectionInfo
from odradek.network.server.requests.request import Request
from odradek.platform.chance import SeededChance
from odradek.reporting.metrics import NULL_METRICS
from tests.unit.broker.harness import TOPIC_ID, LeadingBroker
from tests.unit.log.harness import batch


class Server(LeadingBroker):
    """Broker 1, with the partitions of topic `t`. The principals in `denied` may read nothing."""

    def __init__(self, directory, partitions=1, slots=1000):
        super().__init__(directory)
        self.sessions = SessionCache(slots, self.clock, SeededChance(0), NULL_METRICS)
        self.bounds, self.denied, self.brokers = Bounds(self.sessions), set(), {"User:broker"}
        self.snapshot = SimpleNamespace(
            topic_names={TOPIC_ID: "t"}, topics={"t": set(range(partitions))}, layout_version=0
        )
        self.context = SimpleNamespace(
            authorizer=SimpleNamespace(allows_everything=False, authorize=self._authorize),
            metadata_cache=SimpleNamespace(
                snapshot=self.snapshot, broker_node=lambda *_: None, partition_state=lambda *_: None
            ),
            fetch_bounds=self.bounds,
            fetch_max_bytes=1 << 20,
            isolation=Isolation(),
            quotas=SimpleNamespace(is_active=False),
            replica_manager=self.manager,
            action_queue=self.action_queue,
        )

    def _authorize(self, connection, operation, resource, name, explicit=True):
        if resource is ResourceType.CLUSTER:
            return connection.principal in self.brokers
        return connection.principal not in self.denied

    def settle(self):
        self.action_queue.run()

    def pass_time(self, ms):
        self.clock.advance(ms)
        while self.delayed.fetch.step():
            pass

    def at(self, number):
        return self.manager.partitions.get(TopicPartition("t", number))

    def assign(self, number, leader, isr, epoch, partition_epoch=None):
        state = LeaderAndIsrPartitionState(
            partition_index=number, leader=leader, leader_epoch=epoch, isr=isr, replicas=[1, 2], is_new=True,
            partition_epoch=epoch if partition_epoch is None else partition_epoch,
        )  # fmt: skip
        topic = LeaderAndIsrTopicState(topic_name="t", topic_id=TOPIC_ID, partition_states=[state])
        request = LeaderAndIsrRequest(controller_id=1, controller_epoch=1, topic_states=[topic])
        RoleChanges(self.manager).become_leader_or_follower(request, 7, lambda leaders, followers: None)
        self.settle()

    def write(self, number=0, records=None, origin=AppendOrigin.CLIENT):
        entries = {TopicPartition("t", number): records or batch(b"x")}
        self.manager.append_records(30_000, 1, entries, origin, lambda _: None)
        self.settle()

    def ask(self, *asked):
        """Each is a `Link`, a request and its version. They come in one turn."""
        unfinished, reads = handle(self.context, [request_of(*each) for each in asked], POOL)
        assert not unfinished
        assert reads is None or not reads.serve(reads.admitted)
        self.settle()


def request_of(link, message, version):
    header = RequestHeader(ApiKey.FETCH, version, 1)
    return Request(header, API[ApiKey.FETCH], message.encode(version), 0, link.info, link, None, 1)


class Link:
    """A connection. It keeps the responses in `said`."""

    def __init__(self, principal="User:broker"):
        self.info, self.said = ConnectionInfo("id", principal=principal), []

    def close(self):
        for kept in list(self.info.repeated.values()):
            kept.close()

    def send(self, requests, frames, error_codes):
        for request, parts in zip(requests, frames, strict=True):
            data = b"".join(part.read() if is_file_range(part) else bytes(part) for part in parts)
            request.responder.take(decode_response(request.header, data[4:]))

    def take(self, response):
        self.said.append(response)

    def is_gone(self, request):
        return False

    def now_ns(self):
        return 1
