"""A share coordinator on a real replica manager and log, whose follower the test controls."""

from types import SimpleNamespace

from odradek.broker.api import import_handlers
from odradek.broker.coordinators.share import records
from odradek.broker.coordinators.share.config import ShareCoordinatorConfig
from odradek.broker.coordinators.share.coordinator import ShareCoordinator
from odradek.broker.coordinators.share.log import ReplicatedStateLog
from odradek.broker.coordinators.share.persister import RecordState, ShareKey, StateBatch, StateChange
from odradek.broker.replication.become_leader_or_follower import RoleChanges
from odradek.broker.replication.leader import isr_changes as changes
from odradek.broker.requests.registry import HANDLERS
from odradek.controller.topic_names import SHARE_TOPIC
from odradek.log.partition.local.offset_metadata import LogOffsetMetadata
from odradek.log.records.record import iter_records
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.errors import ApiError
from odradek.network.protocol.messages.leader_and_isr import (
    LeaderAndIsrPartitionState,
    LeaderAndIsrRequest,
    LeaderAndIsrTopicState,
)
from tests.unit.broker.harness import TOPIC_ID, LeadingBroker

KEY = ShareKey("g", TOPIC_ID, 0)
OTHER_KEY = ShareKey("g", TOPIC_ID, 1)
STATE_PARTITION = TopicPartition(SHARE_TOPIC, 0)


def accepted(first, last, count=1):
    return StateBatch(first, last, RecordState.ACKNOWLEDGED, count)


def change(start_offset=0, *batches, state_epoch=1, leader_epoch=0, complete_count=0):
    return StateChange(state_epoch, leader_epoch, start_offset, complete_count, batches)


def codes(outcomes):
    return [each.code if isinstance(each, ApiError) else each for each in outcomes]


class FakeCluster:
    def __init__(self):
        self.state_partitions = 1
        self.coordinator = 1
        self.topics = {TOPIC_ID}
        self.lookups = 0

    def ensure_state_topic(self):
        self.lookups += 1

    def coordinator_of(self, state_partition):
        return self.coordinator

    def has_partition(self, key):
        return key.topic_id in self.topics

    def deleted_topics(self, topic_ids):
        return topic_ids - self.topics


class FakeSenders:
    """Runs a broker's step when the test says so."""

    def __init__(self):
        self.woken = []

    def __call__(self, step):
        self.step = step
        return SimpleNamespace(wake=self.woken.append, shutdown=self.woken.clear)

    def run(self):
        while self.woken:
            self.step(self.woken.pop(0))


class Coordinating:
    """Broker 1, which leads the only partition of the state topic."""

    def __init__(self, directory, isr=(1,), min_isr=1, **settings):
        self.broker = LeadingBroker(directory, min_isr)
        self.clock, self.scheduler = self.broker.clock, self.broker.scheduler
        self.cluster = FakeCluster()
        self.log = ReplicatedStateLog(self.broker.manager, 0)
        config = ShareCoordinatorConfig(**settings)
        self.coordinator = ShareCoordinator(
            lambda _: self.log, self.cluster, config, self.scheduler, self.clock, self.broker.metrics
        )
        self.epoch = 0
        self.elect(isr)

    def elect(self, isr=(1,), leader=1, load=True):
        self.epoch += 1
        state = LeaderAndIsrPartitionState(
            leader=leader, leader_epoch=self.epoch, isr=list(isr), partition_epoch=self.epoch, replicas=[1, 2]
        )
        topic = LeaderAndIsrTopicState(topic_name=SHARE_TOPIC, topic_id=b"s" * 16, partition_states=[state])
        request = LeaderAndIsrRequest(controller_id=1, controller_epoch=1, topic_states=[topic])
        RoleChanges(self.broker.manager).become_leader_or_follower(request, 7, lambda leaders, followers: None)
        (self.coordinator.on_election if leader == 1 else self.coordinator.on_resignation)(0, self.epoch)
        if load:
            self.scheduler.tick()

    @property
    def partition(self):
        return self.broker.manager.partitions.get(STATE_PARTITION)

    def replicate(self):
        """Broker 2 fetches everything."""
        partition, end = self.partition, self.partition.log.log_end_offset
        follower = partition.remote_replicas[2]
        changes.update_follower(partition, follower, LogOffsetMetadata(end), 0, self.clock.wall_ms(), end, -1)
        self.broker.delayed.check_all(STATE_PARTITION)

    def start(self, method, *arguments, key=KEY):
        """The list that receives the operation's outcome."""
        outcomes = []
        getattr(self.coordinator, method)(key, *arguments, outcomes.append)
        return outcomes

    def call(self, method, *arguments, key=KEY):
        """The result or error code of an operation that does not wait."""
        (outcome,) = codes(self.start(method, *arguments, key=key))
        return outcome

    def values(self):
        return [records.decode(r.key, r.value)[1] for batch in self.log.read(4096) for r in iter_records(batch)]


def handle(request, version, *, allows=lambda operation: True, exempted=lambda: None, **broker):
    """Pass a request through its wire format and handler, on a broker with these parts."""
    import_handlers()
    handler, responses = HANDLERS[request.API_KEY], []
    authorizer = SimpleNamespace(allows_everything=False, authorize=lambda _, operation, *__, **___: allows(operation))
    call = SimpleNamespace(
        request=type(request).decode(request.encode(version), version),
        version=version,
        connection=SimpleNamespace(listener_name="PLAINTEXT"),
        broker=SimpleNamespace(authorizer=authorizer, **broker),
        exempt=exempted,
        respond=responses.append,
    )
    try:
        response = handler.handle(call) or responses.pop()
    except ApiError as error:
        response = handler.error_form(call, error.code, error.message)
    return type(response).decode(response.encode(version), version)
