"""A whole broker in this process whose turns the test takes by hand, so that it decides which requests form a group."""

import contextlib
import struct
import threading
from collections.abc import Iterator
from unittest import mock

from benchmarks.request_path import DrivenConnection, running_broker, start_embedded
from odradek.broker.replication.waiting.action_queue import ActionQueue
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.header import RequestHeader, decode_response, encode_request
from odradek.network.protocol.messages.create_topics import CreatableTopic, CreateTopicsRequest
from odradek.network.protocol.messages.find_coordinator import FindCoordinatorRequest
from odradek.network.protocol.messages.leader_and_isr import LeaderAndIsrPartitionState
from odradek.network.server.requests.inline import InlineRule
from tests.support.polling import eventually, is_readable


class SerialActionQueue(ActionQueue):
    """Any thread of the broker may take a deferred check. Here, `run` also waits for the checks that others took."""

    def __init__(self):
        super().__init__()
        self._lock = threading.RLock()

    def run(self):
        with self._lock:
            super().run()


class Client:
    def __init__(self, broker, principal=None):
        self.socket, self.end = broker.reader.connect()
        self._broker = broker
        self._headers = []
        self._received = b""
        self._sent = 0
        if principal is not None:
            self.end.info.principal = principal

    def send(self, message, version, client_id="client"):
        self._sent += 1
        header = RequestHeader(message.API_KEY, version, self._sent, client_id)
        self.send_frame(encode_request(header, message))
        self._headers.append(header)

    def send_frame(self, frame):
        self.socket.sendall(frame)

    @property
    def has_response(self):
        return bool(self._received or is_readable(self.socket))

    def frame(self):
        """The next response, or b"" if the broker has closed the connection."""
        while len(self._received) < 4 or len(self._received) < 4 + struct.unpack_from(">i", self._received)[0]:
            eventually(self._is_readable, "a response")
            if not (more := self.socket.recv(1 << 20)):
                return b""
            self._received += more
        end = 4 + struct.unpack_from(">i", self._received)[0]
        frame, self._received = self._received[:end], self._received[end:]
        return frame

    def _is_readable(self):
        self._broker.reader.writer.deliver_queued()
        self._broker.reader.turn([])
        return is_readable(self.socket, 0.01)

    def response(self):
        return decode_response(self._headers.pop(0), self.frame()[4:])


class DrivenBroker:
    def __init__(self, server, has_groups):
        self.server, self.context = server, server.context
        rule = server.dispatcher.inline_rule()
        self.reader = DrivenConnection(server, rule if has_groups else InlineRule(rule.apis))
        self._clients = []
        self._admin = self.client("User:admin")
        self.call(FindCoordinatorRequest(key="group"), 1)
        eventually(lambda: not self.context.group_coordinator.owned.status_error("group"), "a coordinator")

    def client(self, principal=None):
        self._clients.append(Client(self, principal))
        return self._clients[-1]

    def turn(self, *clients):
        self.reader.turn([client.end for client in clients])

    def call(self, message, version):
        """When this returns, the requests whose wait it has ended have their responses too."""
        self._admin.send(message, version)
        self.turn(self._admin)
        response = self._admin.response()
        self.context.action_queue.run()
        self.reader.writer.deliver_queued()
        return response

    def create_topic(self, name, partitions=1):
        topic = CreatableTopic(name=name, num_partitions=partitions, replication_factor=1)
        assert self.call(CreateTopicsRequest(topics=[topic], timeout_ms=20_000), 5).topics[0].error_code == 0
        eventually(lambda: self.context.metadata_cache.contains(name, partitions - 1), "the topic in the metadata")
        eventually(lambda: all(self._leads(name, number) for number in range(partitions)), "its leaders")

    def _leads(self, topic, number):
        partition = self.partition(topic, number)
        return partition is not None and partition.is_leader

    def partition(self, topic, number=0):
        return self.context.replica_manager.partitions.get(TopicPartition(topic, number))

    def set_leader(self, topic, number, leader, isr):
        """As the controller would, of a partition whose replicas are brokers 1 and 2."""
        partition = self.partition(topic, number)
        state = LeaderAndIsrPartitionState(
            partition_index=number, leader=leader, leader_epoch=partition.leader_epoch + 1, isr=isr,
            partition_epoch=partition.partition_epoch + 1, replicas=[1, 2],
        )  # fmt: skip
        (partition.make_leader if leader == 1 else partition.make_follower)(state, partition.topic_id)
        self.context.replica_manager.delayed.check_produce_and_fetch(partition.topic_partition)

    def close(self):
        for client in self._clients:
            client.socket.close()
            client.end.transport.close()


@contextlib.contextmanager
def driven_broker(directory, settings=None, has_groups=True) -> Iterator[DrivenBroker]:
    directory.mkdir(exist_ok=True)
    zookeeper = start_embedded(directory)
    try:
        with (
            mock.patch("odradek.broker.requests.context.ActionQueue", SerialActionQueue),
            running_broker(directory, zookeeper.connect, settings) as (server, _),
            contextlib.closing(DrivenBroker(server, has_groups)) as broker,
        ):
            yield broker
    finally:
        zookeeper.stop()
