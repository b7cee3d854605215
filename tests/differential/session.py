"""One run of a sequence on one broker: its names, connections and clients, and the responses in comparable form."""

import itertools
import json
import uuid
from dataclasses import dataclass, field

from odradek.broker.internal_topic_names import partition_for
from odradek.network.client.connection import Connection
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.message import Struct
from odradek.network.protocol.messages.consumer_protocol_assignment import ConsumerProtocolAssignment
from odradek.network.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription
from odradek.network.protocol.uuids import ZERO_UUID
from tests.differential.brokers import SETTINGS, USER
from tests.support import sasl
from tests.support.cluster import CLOCK
from tests.support.polling import eventually

WAIT_S = 60

_OFFSETS_PARTITIONS = int(SETTINGS["offsets.topic.num.partitions"])
_ALWAYS_SHOWN = {"partition_index", "producer_id", "start_offset"}
_NOT_COMPARED = {
    "throttle_time_ms", "error_message", "acknowledge_error_message", "record_errors",
    "transaction_start_time_ms", "last_timestamp", "records",
    "current_leader", "node_endpoints",
}  # fmt: skip
"""Texts, times, the records themselves, and broker ids."""
_EMBEDDED = {
    "metadata": ConsumerProtocolSubscription,
    "member_metadata": ConsumerProtocolSubscription,
    "assignment": ConsumerProtocolAssignment,
    "member_assignment": ConsumerProtocolAssignment,
}
_RETRIED = {
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.CONCURRENT_TRANSACTIONS,
}
"""Errors that depend on timing alone. One that persists fails the sequence."""


@dataclass
class Member:
    """What a client knows of itself. `client` is unique in a sequence, and the start of the member id."""

    client: str
    id: str = ""
    instance: str | None = None
    epoch: int = -1
    previous_epoch: int = -1
    topics: str = ""
    protocol_type: str = "consumer"
    protocols: str = "range"
    protocol: str | None = None
    owned: dict = field(default_factory=dict)
    reported: dict = field(default_factory=dict)
    session_epoch: int = 0
    acquired: list = field(default_factory=list)

    def advance(self, epoch):
        if epoch != self.epoch:
            self.previous_epoch, self.epoch = self.epoch, epoch


class Session:
    """Steps name topics by one letter and members by a slot, in which a restart puts a new client."""

    def __init__(self, broker):
        self.broker = broker
        # Transactions list the group's partition of `__consumer_offsets`, so it must be the same in every run.
        prefixes = (f"d{uuid.uuid4().hex[:10]}-" for _ in itertools.count())
        self.prefix = next(each for each in prefixes if partition_for(f"{each}g", _OFFSETS_PARTITIONS) == 0)
        self.group = self.name("g")
        self.requests = 0
        self.seen = []
        """The responses of the current step."""
        self.changes = {}
        """The parts of the broker's state that the current step has changed."""
        self.slots = {}
        self.clients = []
        self.topic_ids = {}
        self.partitions = {}
        self.acls = []
        self.producers = {}
        self.waiting = {}
        """The connections of the JoinGroup requests that have no response yet, by member id."""
        self.classic = None
        """The latest description of the group as a classic one."""
        self.leader = None
        self.founder = None
        """The client or instance that must be the leader; None where Kafka picks one by a hash."""
        self._labels = {}
        self._shown = {}
        self._connections = [Connection(broker.host, broker.port, "admin", CLOCK)]
        self._idle = []

    def close(self):
        for connection in self._connections:
            connection.close()

    # --- names ---

    def name(self, short):
        return self.prefix + short

    def names(self, shorts):
        return None if shorts is None else [self.name(short) for short in shorts]

    def topic_id(self, short):
        """The last id that the topic had, or one that no topic has."""
        return self.topic_ids.get(short) or self.name(short).encode().ljust(16)

    def start_client(self, slot, **fields):
        member = self.slots[slot] = Member(f"{slot}{len(self.clients):02}", **fields)
        self.clients.append(member)
        return member

    def member(self, slot):
        """The slot's client; a stranger if none was started."""
        return self.slots.get(slot) or Member(slot, slot, epoch=1)

    def member_by_id(self, member_id):
        return next(member for member in self.clients if member.id == member_id)

    def label(self, kind, value, same_as=None):
        """A name for a value that the broker chose, by order of appearance."""
        labels = self._labels.setdefault(kind, {})
        return labels.setdefault(value, same_as or f"{kind}{len(set(labels.values()))}")

    # --- requests ---

    def admin(self, request, version):
        """A request of the super user."""
        return self._retried(lambda: self._connections[0].call(request, version, WAIT_S * 1000))

    def call(self, request, version, client="user"):
        """A request of the user."""
        self.requests += 1
        return self._retried(lambda: self.receive(self.send(request, version, client, counted=False)))

    def ask(self, request, version, client="user"):
        """A request of the user whose whole response is compared."""
        response = self.call(request, version, client)
        self.note(response)
        return response

    def send(self, request, version, client, counted=True):
        """Returns the connection, for `receive`."""
        self.requests += counted
        if not self._idle:
            self._idle.append(sasl.logged_in(self.broker, "PLAIN", {"username": USER, "password": sasl.USERS[USER]}))
            self._connections.append(self._idle[0])
        connection = self._idle.pop()
        connection.client_id = client
        connection.send_request(request, version)
        return connection

    def receive(self, connection):
        response = connection.receive_response(WAIT_S * 1000)
        self._idle.append(connection)
        return response

    @staticmethod
    def _retried(call):
        responses = []

        def is_final():
            responses.append(call())
            return _RETRIED.isdisjoint(error_codes(responses[-1]))

        eventually(is_final, lambda: f"anything but {responses[-1]}", WAIT_S)
        return responses[-1]

    # --- what is compared ---

    def note(self, value):
        self.seen.append(self.plain(value))

    def show(self, what, value):
        """Note a part of the broker's state if it has changed."""
        value = self.plain(value)
        if self._shown.get(what) != value:
            self._shown[what] = value
            self.changes[what] = value

    def plain(self, value, key=""):
        """JSON without fields at their defaults, with lists sorted and chosen names replaced by labels."""
        if isinstance(value, Struct):
            default = type(value)()
            names = [each.name for each in value.FIELDS if each.name not in _NOT_COMPARED]
            value = {
                name: getattr(value, name)
                for name in names
                if name in _ALWAYS_SHOWN or getattr(value, name) != getattr(default, name)
            }
        if isinstance(value, dict):
            return {name: self.plain(each, name) for name, each in value.items()}
        if isinstance(value, list | tuple):
            return sorted((self.plain(each, key) for each in value), key=json.dumps)
        if key.endswith("error_code") and isinstance(value, int):
            return ErrorCode.of(value).name
        if key in ("member_id", "leader") and value and len(value) > 20:
            return self.label("member", value)
        if key == "log_append_time_ms":
            return "a time"
        if key == "producer_id" and isinstance(value, int) and value >= 0:
            return self.label("producer", value)
        if isinstance(value, bytes | memoryview):
            return self._plain_bytes(bytes(value), key)
        return value.removeprefix(self.prefix) if isinstance(value, str) else value

    def _plain_bytes(self, value, key):
        if key == "topic_id":
            return "zero" if value == ZERO_UUID else self.label("topic", value)
        if not value or key not in _EMBEDDED:
            return value.hex()
        return {"version": value[1], **self.plain(_EMBEDDED[key].decode_versioned(value))}


def error_codes(value):
    """All error codes in a response."""
    if isinstance(value, list):
        for each in value:
            yield from error_codes(each)
    elif isinstance(value, Struct):
        for each in value.FIELDS:
            content = getattr(value, each.name)
            yield from [content] if each.name.endswith("error_code") else error_codes(content)
