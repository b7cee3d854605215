"""When a member whose peer has closed its connection is removed, and when it stays."""

from dataclasses import replace
from functools import partial
from unittest.mock import Mock

import pytest

from odradek.broker.api import offset_fetch
from odradek.broker.coordinators.groups.classic.requests import LeavingMember
from odradek.broker.coordinators.groups.presence import Sign
from odradek.broker.replication.leader.isolation import Isolation
from odradek.broker.requests.dispatcher import Dispatcher
from odradek.broker.requests.gates import busy_groups
from odradek.broker.security.authorization import Operation
from odradek.network.protocol.api import ApiKey
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.header import RequestHeader
from odradek.network.protocol.messages.join_group import JoinGroupRequest
from odradek.network.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.network.server.connections.connection_info import ConnectionInfo
from tests.support.consumer_groups import CONFIG, Client
from tests.support.groups import Coordinator
from tests.unit.broker.requests.parked import open_parking

GRACE = 5_000
FIRST_GRACE = 6_500
"""Of a classic member whose heartbeat interval is not known yet."""
SESSION = {"session_timeout_ms": 45_000}


class World(Coordinator):
    def __init__(self):
        config = replace(CONFIG, heartbeat_interval_ms=5_000, **SESSION)
        super().__init__(consumer_config=config, disconnect_grace_ms=GRACE)
        self.topics.set("t", 4)

    def connect(self):
        connection = ConnectionInfo("connection")
        connection.opened_ns = self.clock.monotonic_ns()
        return connection

    def hear(self, member, connection=None, sign=Sign.HEARTBEAT):
        connection = connection or self.connect()
        self.core.departures.note(sign, connection, "g", member.member_id)
        return connection

    def hang_up(self, connection):
        connection.hung_up_ms = self.clock.monotonic_ms()
        for notify in connection.on_hang_up.values():
            notify()

    def join_and_die(self, **options):
        connection = self.connect()
        note = partial(self.core.departures.note, Sign.JOIN, connection, "g")
        answer = self.join(on_admitted=note, **SESSION, **options)
        self.hang_up(connection)
        return answer

    def dispatch(self, key, message, allowed, handle=None, stall_gate=None):
        """Send a request on a new connection, as a user with the `allowed` operations."""
        authorizer = Mock(allows_everything=False, authorize=lambda _, operation, *rest, **more: operation in allowed)
        broker = Mock(group_coordinator=self.core, authorizer=authorizer, stall_gate=stall_gate, isolation=Isolation())
        broker.replica_manager.partitions, broker.holds.max_ms = {}, 0
        broker.parking = open_parking()
        handler = Mock(min_version=9, max_version=9, needs_brokers=False, is_grouped=False, handle=handle)
        request = Mock(
            held=None, parsed=None, header=RequestHeader(key, 9, 1, ""), message=message, connection=self.connect()
        )
        request.size = 0
        Dispatcher(broker, {key: handler}).handle(request)

    def lifetime(self, member):
        """The milliseconds until it is removed, or None if it stays for 15 seconds."""
        for passed in range(0, 15_000, 100):
            if member.member_id not in self.owned.find("g").members:
                return passed
            self.advance(100)
        return None


@pytest.fixture
def world():
    return World()


@pytest.fixture
def member(world):
    return world.stable(**SESSION)[0]


def test_it_is_off_by_default():
    assert Coordinator().core.departures is None


def test_a_rebalance_waits_only_for_the_grace(world, member, caplog):
    caplog.set_level("INFO")
    world.hang_up(world.hear(member))
    successor = world.join()
    assert world.lifetime(member) == FIRST_GRACE
    assert len(successor.value.members) == 1
    assert "it closed its connection" in caplog.text


def test_a_stable_group_keeps_still_until_it_rebalances(world, member):
    world.hang_up(world.hear(member))
    assert world.lifetime(member) is None
    world.join()
    assert world.lifetime(member) == 100


@pytest.mark.parametrize("options", [{"group_instance_id": "one"}, {"protocol_type": "connect"}])
def test_static_members_and_other_protocols_stay(world, options):
    (member,) = world.stable(**SESSION, **options)
    world.hang_up(world.hear(member))
    world.core.rebalance("g")
    assert world.lifetime(member) is None


def test_a_loaded_member_stays(world, member):
    connection = world.hear(member)
    world.hang_up(connection)
    world.resign()
    world.elect(2)
    world.join()
    assert world.lifetime(member) is None
    assert not connection.on_hang_up


@pytest.mark.parametrize("sign", Sign)
def test_any_request_on_an_open_connection_is_a_sign_of_life(world, member, sign):
    world.hang_up(world.hear(member))
    world.join()
    world.advance(1_000)
    second = world.hear(member, sign=sign)
    assert world.lifetime(member) is None
    world.hang_up(second)
    assert world.lifetime(member) == (GRACE if sign is Sign.HEARTBEAT else FIRST_GRACE)


def test_a_producer_that_commits_and_closes_does_not_count(world, member):
    world.hear(member)
    world.hang_up(world.hear(member, sign=Sign.OTHER))
    world.join()
    assert world.lifetime(member) is None


def test_a_late_request_of_an_older_connection_does_not_count(world, member):
    world.hang_up(old := world.hear(member))
    world.advance(100)
    world.hear(member)
    world.hear(member, old)
    world.join()
    assert world.lifetime(member) is None


def test_an_older_connection_does_not_count_if_its_close_is_seen_after_its_last_request(world, member):
    old = world.hear(member)
    world.advance(100)
    new = world.hear(member, sign=Sign.JOIN)
    world.hang_up(world.hear(member, old))
    world.join()
    assert world.lifetime(member) is None
    world.hang_up(new)
    assert world.lifetime(member) == FIRST_GRACE


def test_a_producer_that_closes_does_not_count_for_a_loaded_member(world, member):
    world.resign()
    world.elect(2)
    world.hang_up(world.hear(member, sign=Sign.OTHER))
    world.join()
    assert world.lifetime(member) is None


USERS = [({Operation.DESCRIBE, Operation.READ}, None), ({Operation.DESCRIBE}, FIRST_GRACE)]


@pytest.mark.parametrize(("allowed", "lifetime"), USERS)
@pytest.mark.parametrize("stall_gate", [None, lambda call: True], ids=["busy group", "blocked disk"])
def test_a_request_that_waits_at_a_gate_is_a_sign_of_life(world, member, monkeypatch, stall_gate, allowed, lifetime):
    monkeypatch.setattr(busy_groups, "_is_free", lambda *_: False)
    world.hang_up(world.hear(member))
    world.join()
    join = JoinGroupRequest(group_id="g", member_id=member.member_id)
    world.dispatch(ApiKey.JOIN_GROUP, join, allowed, stall_gate=stall_gate)
    assert world.lifetime(member) == lifetime


@pytest.mark.parametrize(("allowed", "lifetime"), USERS)
def test_only_a_user_who_may_read_the_group_speaks_for_a_member(world, member, allowed, lifetime):
    world.hang_up(world.hear(member))
    world.join()
    fetch = OffsetFetchRequest(groups=[OffsetFetchRequestGroup(group_id="g", member_id=member.member_id)])
    world.dispatch(ApiKey.OFFSET_FETCH, fetch, allowed, offset_fetch.handle)
    assert world.lifetime(member) == lifetime


@pytest.mark.parametrize(
    ("gaps", "grace"), [([10_000, 100], 11_500), ([20_000, 1_000, 1_000, 1_000], GRACE), ([3_000], GRACE)]
)
def test_the_grace_exceeds_the_recent_heartbeat_interval(world, member, gaps, grace):
    connection = world.hear(member)
    for gap in gaps:
        world.advance(gap)
        world.hear(member, connection)
    world.hang_up(connection)
    world.join()
    assert world.lifetime(member) == grace


@pytest.mark.parametrize("first_heartbeat_ms", [None, 0, 3_200])
def test_a_new_member_may_finish_a_fetch_before_its_heartbeat(world, member, first_heartbeat_ms):
    """After a close, kafkajs backs off for 300 ms and fetches for 5 s. A close can also hasten its first heartbeat."""
    connection = world.hear(member, sign=Sign.SYNC)
    if first_heartbeat_ms is not None:
        world.advance(first_heartbeat_ms)
        world.hear(member, connection)
    world.hang_up(connection)
    world.join()
    world.advance(5_400)
    world.hear(member)
    assert world.lifetime(member) is None


@pytest.mark.parametrize("has_only_an_id", [False, True])
def test_a_crash_loop_collects_no_members(world, member, has_only_an_id):
    world.core.rebalance("g")
    for _ in range(5):
        world.join_and_die(require_known_member_id=has_only_an_id)
        world.advance(1_000)
    world.advance(FIRST_GRACE)
    assert len(world.join(member.member_id).value.members) == 1
    assert not world.owned.find("g").presences


def test_a_member_that_died_in_its_join_keeps_no_partitions(world, member):
    dead = world.join_and_die()
    world.sync(world.join(member.member_id, **SESSION).value)
    assert world.state() == "Stable"
    assert world.lifetime(dead.value) == FIRST_GRACE


def test_a_member_dies_while_its_sync_waits(world, member):
    follower = world.join(**SESSION)
    world.join(member.member_id, **SESSION)
    answer = world.sync(follower.value)
    world.hang_up(world.hear(follower.value, sign=Sign.SYNC))
    assert world.lifetime(follower.value) == FIRST_GRACE
    assert answer.value.error is ErrorCode.UNKNOWN_MEMBER_ID


def test_nothing_is_kept_of_a_member_that_has_left(world, member):
    connections = [world.hear(member), world.hear(member)]
    world.leave(LeavingMember(member.member_id))
    connections.append(world.hear(member))
    assert not any(each.on_hang_up for each in connections)


@pytest.mark.parametrize(("instance_id", "lifetime"), [(None, 6_500), ("one", None)])
def test_the_consumer_protocol_waits_longer_than_its_interval(world, instance_id, lifetime):
    member = Client(world, "a", "t", instance_id=instance_id).join()
    world.hang_up(world.hear(member))
    Client(world, "b", "t").join()
    assert world.lifetime(member) == lifetime


def test_the_consumer_protocol_needs_a_join_since_the_latest_close(world):
    member = Client(world, "a", "t").join()
    world.hang_up(world.hear(member))
    Client(world, "b", "t").join()
    world.advance(100)
    world.hang_up(world.hear(member))
    assert world.lifetime(member) is None
    Client(world, "c", "t").join()
    assert world.lifetime(member) == 100
