"""One partition on brokers 1, 2 and 3, and the steps and checks that a script of losses is written in."""

from __future__ import annotations

from contextlib import contextmanager
from pathlib import Path

from odradek.controller.brokers import changes
from odradek.log.records.record import iter_records
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.create_topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicConfig,
    CreateTopicsRequest,
)
from odradek.network.protocol.messages.delete_records import (
    DeleteRecordsPartition,
    DeleteRecordsRequest,
    DeleteRecordsTopic,
)
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from odradek.network.protocol.messages.elect_leaders import ElectLeadersRequest, TopicPartitions
from odradek.network.protocol.messages.incremental_alter_configs import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from odradek.network.protocol.messages.metadata import MetadataRequest
from odradek.network.protocol.replica_tags import MARK, GiveUp, HeldBack, Standing, carried, tags_of
from tests.campaign.tiered.leftovers import reassignment
from tests.simulation.invariants import Invariant, InvariantBroken
from tests.simulation.real.client import Client
from tests.simulation.real.files import Directory
from tests.simulation.real.history import History
from tests.support import wire
from tests.support.batches import iter_batches

TP = TopicPartition("queue", 0)
LIMIT_MS = 20_000
HIGH_WATERMARKS, LOG_STARTS = "replication-offset-checkpoint", "log-start-offset-checkpoint"
CONFIG = {"auto.leader.rebalance.enable": "false", "log.cleaner.enable": "false", "log.retention.ms": "-1"}


class Site:
    """Broker 4 has no replica. It starts first, so it is the controller until it goes."""

    def __init__(self, cluster, patch):
        self.cluster, self.patch, self.values, self.first = cluster, patch, [], 0

    def begin(self, records=40, **config):
        self.start(4, 1, 2, 3)
        self.create_topic(**config)
        self.produce(records)
        self.cluster.runtime.run_for(500)  # until the followers have the high watermark

    def create_topic(self, controller=4, *, topic_name=TP.topic, replicas=(1, 2, 3), **config):
        given = {"segment.bytes": "700", **{name.replace("_", "."): str(value) for name, value in config.items()}}
        topic = CreatableTopic(
            name=topic_name,
            num_partitions=-1,
            replication_factor=-1,
            assignments=[CreatableReplicaAssignment(partition_index=0, broker_ids=list(replicas))],
            configs=[CreatableTopicConfig(name=name, value=value) for name, value in given.items()],
        )
        request = CreateTopicsRequest(topics=[topic], timeout_ms=3_000)
        assert self.ask(controller, request, 4).topics[0].error_code == 0

    def wait(self, condition, invariant=Invariant.REPLICAS_RECOVER):
        if not self.cluster.runtime.poll(condition, LIMIT_MS):
            raise InvariantBroken(invariant, f"{TP} stays {self.state}")

    def start(self, *numbers):
        for broker in map(self.cluster.brokers.get, numbers):
            broker.start()
            self.wait(lambda broker=broker: broker.serving)

    def stop(self, *numbers):
        for broker in map(self.cluster.brokers.get, numbers):
            broker.stop()
            self.wait(lambda broker=broker: not broker.up)

    def kill(self, *numbers):
        brokers = [self.cluster.brokers[number] for number in numbers]
        for broker in brokers:
            broker.kill()
        for broker in brokers:
            self.cluster.zookeeper.expire(broker.session.session_id)

    def ignore_reports(self):
        """Like Apache Kafka's, the controller then knows of no broker that reports on its replicas."""
        self.patch(changes, "current_registrations", lambda *_: {})

    def isolate_leader(self):
        """Broker 1 gets records that no follower has."""
        for follower in (2, 3):
            self.cluster.cut(f"broker-{follower}", "broker-1")
        self.cluster.runtime.run_for(300)  # until the fetches that wait have been answered
        self.ask(1, wire.produce_request(TP.topic, wire.batch([b"never committed"] * 8), acks=1), 9)

    def run(self, work):
        client, results = Client(self.cluster, "client", History(self.cluster.note)), []
        client.work = lambda: results.append(client.until(lambda: work(client)))
        client.start()
        self.wait(lambda: client.done, Invariant.GOOD_REPLICAS_LEAD)
        return results[0]

    def ask(self, broker, request, version):
        return self.run(lambda client: client.ask(broker, request, version))

    def produce(self, count):
        for _ in range(count // 2):
            values = [b"%d" % (len(self.values) + at) for at in range(2)]

            def attempt(client, values=values):
                request = wire.produce_request(TP.topic, wire.batch(values))
                answer = client.ask(self.leader(client), request, 9).responses[0].partition_responses[0]
                return None if answer.error_code else True

            self.run(attempt)
            self.values += values

    def leader(self, client):
        return self.state.leader if self.state.leader > 0 else client.leader(*TP)

    @property
    def state(self):
        return self.cluster.state_of(TP)

    def standing(self, broker=4):
        response = self.ask(broker, MetadataRequest(topics=None, unknown_tags=MARK), 12)
        return carried(response.topics[0].partitions[0], Standing) or Standing()

    def lacks_only_copy(self, number):
        """What `odradek cluster health` asks."""
        return bool(
            carried(self.ask(number, DescribeLogDirsRequest(topics=[], unknown_tags=MARK), 4), HeldBack).missing
        )

    def give_up_missing(self, *numbers):
        for number in numbers:
            self.ask(number, DeleteRecordsRequest(unknown_tags=tags_of(GiveUp(is_for_missing=True))), 2)

    def log(self, number):
        return self.cluster.brokers[number].server.log_manager.get_log(TP)

    def elect(self, election_type, controller=4):
        wanted = [TopicPartitions(topic=TP.topic, partitions=[0])]
        request = ElectLeadersRequest(election_type=election_type, topic_partitions=wanted, timeout_ms=2_000)
        return self.ask(controller, request, 2).replica_election_results[0].partition_result[0].error_code

    def move(self, *replicas):
        response = self.ask(4, reassignment(*TP, list(replicas)), 0)
        assert response.responses[0].partitions[0].error_code == 0, response
        self.wait(lambda: set(self.state.isr) == set(replicas))

    def restore_at_once(self, backup):
        """Puts a copy of ZooKeeper in its place, while no broker runs. The sessions in it have expired."""
        self.cluster.zookeeper = backup
        for session_id in backup.session_ids:
            backup.expire(session_id)

    def configure(self, name, value):
        resource = AlterConfigsResource(
            resource_type=2, resource_name=TP.topic, configs=[AlterableConfig(name=name, value=value)]
        )
        assert self.ask(4, IncrementalAlterConfigsRequest(resources=[resource]), 1).responses[0].error_code == 0

    def delete_records(self, offset):
        wanted = DeleteRecordsTopic(name=TP.topic, partitions=[DeleteRecordsPartition(offset=offset)])
        response = self.ask(self.state.leader, DeleteRecordsRequest(topics=[wanted], timeout_ms=3_000), 2)
        result = response.topics[0].partitions[0]
        assert (result.error_code, result.low_watermark) == (0, offset)
        self.first = offset

    @contextmanager
    def disk(self, number=1):
        """The log directory and the partition directory of a broker that is down, to be changed."""
        directory = self.cluster.brokers[number].directory
        disk = self.cluster.disk.copy(directory)
        log_dir = next(each for each in disk.names.values() if str(TP) in each.names)
        yield log_dir, log_dir.names[str(TP)]
        self.cluster.disk.put(directory, disk)

    def wipe(self, number=1):
        self.cluster.disk.put(self.cluster.brokers[number].directory, Directory())

    def lose_segments(self, which, *checkpoints):
        with self.disk() as (log_dir, log):
            for base in sorted(name.removesuffix("log") for name in log.names if name.endswith(".log"))[which]:
                log.names = {name: node for name, node in log.names.items() if not name.startswith(base)}
            for name in checkpoints:
                del log_dir.names[name]

    def stored(self, number, pattern):
        files = sorted(Path(self.cluster.brokers[number].directory).glob(f"*/{TP}/{pattern}"))
        batches = (batch for file in files for batch in iter_batches(memoryview(file.read_bytes())))
        return [record.value for batch in batches for record in iter_records(batch) if record.offset >= self.first]

    def settle(self, *numbers):
        """Until they are in sync and stay so, with time for retention to act."""
        for _ in range(2):
            self.cluster.runtime.run_for(2_500)
            self.wait(lambda: self.state.leader > 0 and set(self.state.isr) == set(numbers))

    def check_whole(self, *numbers):
        self.settle(*numbers)
        for number in numbers:
            found = self.stored(number, "*.log")
            if found != self.values[self.first :] or self.log(number).log_start_offset != self.first:
                raise InvariantBroken(Invariant.DURABILITY, f"broker {number} has {len(found)} of {len(self.values)}")

    def check_set_aside(self, values, *numbers):
        for number in numbers:
            if not set(values) <= set(self.stored(number, "*.salvaged")):
                raise InvariantBroken(Invariant.KEPT_COPIES, f"broker {number} has deleted committed records")
