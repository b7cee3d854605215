"""Reads and writes that travel together give each topic or ACL the result that it would have had alone."""

from functools import partial

import pytest

from odradek.broker.admin.topics import TopicAdmin
from odradek.broker.cluster.metadata_cache import LiveBroker, MetadataCache
from odradek.broker.config.dynamic.change_listener import ConfigListener
from odradek.broker.config.kafka_config import KafkaConfig
from odradek.broker.security.acl.bindings import ALLOW, Entry, Pattern, decode_entries
from odradek.broker.security.acl.store import AclStore, path_of
from odradek.broker.security.authorization import Operation, ResourceType
from odradek.controller.topics.admin import AdminZkClient
from odradek.controller.zk.client import ZkClient
from odradek.controller.zk.ops import Delete, Multi
from odradek.controller.zk.session import RequestTooLargeError, SessionExpiredError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import ControllerMovedError
from odradek.controller.zk.znodes.configs import ConfigConflictError
from odradek.network.protocol.errors import ErrorCode
from odradek.network.protocol.messages.create_partitions import CreatePartitionsTopic
from odradek.platform.chance import SeededChance
from odradek.timer.clock import ManualClock, SystemClock
from tests.simulation.zookeeper import ZooKeeperModel
from tests.support.znodes import config_change_names
from tests.unit.controller.zk.znodes.test_conditional_writes import Session

NAMES = list("abcde")
PATTERNS = [Pattern(ResourceType.TOPIC, name) for name in NAMES]
ALICE, BOB = (frozenset({Entry(f"User:{name}", "*", Operation.READ, ALLOW)}) for name in ("alice", "bob"))


class Counted(Session):
    """Counts its round trips, and refuses transactions of more than `largest` bytes of data."""

    trips, largest = 0, 1 << 20

    def submit(self, requests):
        self.trips += bool(requests)
        for each in requests:
            size = sum(len(getattr(op, "data", None) or b"") for op in each.ops) if isinstance(each, Multi) else 0
            if size > self.largest:
                raise RequestTooLargeError("", size)
        return super().submit(requests) if requests else []


@pytest.fixture
def zk():
    made = ZkClient(Counted(ZooKeeperModel(ManualClock())))
    made.create_startup_paths()
    made.register_controller(1, 1)
    return made


@pytest.fixture
def admin(zk):
    return AdminZkClient(zk, chance=SeededChance(1))


def new_topics(admin, **partitions):
    def assignment(name):
        return {number: [1] for number in range(partitions.get(name, 1))}

    return [admin.new_topic(name, assignment(name), {"own": name}, may_widen=True) for name in NAMES]


def codes(errors):
    return {name: error.code for name, error in errors.items()}


@pytest.mark.parametrize("loses_answers", [True, False])
@pytest.mark.parametrize("raced", ["", "a", "c"])
def test_each_topic_is_created_with_its_own_configs_or_not_at_all(zk, loses_answers, raced):
    admin = AdminZkClient(zk, chance=SeededChance(1))
    admin.create_topic("earlier", {0: [1]}, may_widen=True)
    if raced:
        zk.set_config("topics/d", {"left": "over"})
        zk.session.before_write = partial(admin.create_topic, raced, {0: [2]}, {"own": "theirs"})
    zk.session.loses_answers, topics = loses_answers, new_topics(admin)
    assert codes(admin.create_topics(topics)) == dict.fromkeys(raced, ErrorCode.TOPIC_ALREADY_EXISTS)
    for name, znode, *_ in topics:
        assert (zk.topic(name) == znode) is (name != raced)
        assert zk.topic_config(name) == {"own": "theirs" if name == raced else name}


def test_only_the_topic_that_is_too_large_is_refused(zk, admin):
    zk.session.largest = 400
    assert codes(admin.create_topics(new_topics(admin, b=100))) == {"b": ErrorCode.INVALID_PARTITIONS}
    assert sorted(zk.topic_names()) == zk.config_entities("topics") == list("acde")


def test_no_topic_is_written_without_a_controller_or_a_session(zk, admin):
    zk.session.before_write = partial(zk.delete_recursive, paths.CONTROLLER)
    errors = admin.create_topics(new_topics(admin))
    assert [type(errors[name]) for name in NAMES] == [ControllerMovedError] * len(NAMES)
    assert not zk.topic_names()
    zk.session.cut_off = True
    assert [type(each) for each in admin.create_topics(new_topics(admin)).values()] == [SessionExpiredError] * 5


@pytest.mark.parametrize("loses_answers", [True, False])
def test_deletions_are_requested_once_for_the_topics_that_exist(zk, admin, loses_answers):
    admin.create_topics(new_topics(admin))
    admin.delete_topic("b")
    zk.session.loses_answers = loses_answers
    assert codes(admin.delete_topics(["missing", *NAMES])) == {"missing": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    assert zk.topics_to_delete() == set(NAMES)


def test_a_topic_that_is_recreated_before_the_lost_answer_is_noticed_is_not_deleted(zk, admin, monkeypatch):
    admin.create_topics(new_topics(admin))
    submit = zk.session.submit

    def repeated(requests):
        if requests and isinstance(requests[0], Multi):
            monkeypatch.undo()
            submit(requests)
            zk.delete_topic_trees("bd", -1)
            zk.delete_topic_markers("bd", -1)
            admin.create_topic("d", {0: [1]})
        return submit(requests)

    monkeypatch.setattr(zk.session, "submit", repeated)
    assert not admin.delete_topics(NAMES)
    assert zk.topics_to_delete() == set("ace")
    zk.session.trips = 0
    assert not admin.delete_topics(list("ace"))
    assert zk.session.trips == 1


def test_a_transaction_is_not_repeated_for_each_write_that_fails(zk):
    writes, alone = {name: Multi((Delete(f"/{name}"),)) for name in NAMES}, []
    zk.session.trips = 0
    assert not zk.write_together(writes, alone.append)
    assert (alone, zk.session.trips) == (NAMES, 2)


def test_configs_whose_answer_is_lost_are_changed_and_announced_once(zk, admin):
    admin.create_topics(new_topics(admin))
    zk.session.loses_answers = True
    assert not admin.change_topic_configs({name: ({"new": name}, 0) for name in NAMES})
    assert zk.topic_configs(NAMES) == {name: {"new": name} for name in NAMES}
    assert len(config_change_names(zk)) == len(NAMES)


def test_configs_that_another_writer_has_changed_or_deleted_are_not_overwritten(zk, admin):
    admin.create_topics(new_topics(admin))
    zk.set_config("topics/b", {"theirs": "1"})
    zk.delete_recursive(paths.topic("d"))
    errors = admin.change_topic_configs({name: ({"new": name}, 0) for name in NAMES})
    assert isinstance(errors.pop("b"), ConfigConflictError)
    assert codes(errors) == {"d": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    assert [next(iter(zk.topic_config(name))) for name in NAMES] == ["new", "theirs", "new", "own", "new"]


def test_a_reader_syncs_before_it_reads_ahead_and_forgets_what_it_writes(zk):
    zk.create_recursive("/x", b"old")
    reader = zk.reading_ahead(["/x", "/y", "/not//a/path"])
    assert not reader.exists("/y")
    zk.update("/x", lambda _: b"new")
    reader.sync()
    assert reader.read("/x")[0] == b"new"
    zk.session.before_write = partial(zk.update, "/x", lambda data: data + b", theirs")
    reader.update("/x", lambda data: data + b", ours")
    assert reader.read("/x")[0] == b"new, theirs, ours"


@pytest.fixture
def acls(zk):
    """A store that follows nothing, and what it has told."""
    for path in (path_of(PATTERNS[0]).rpartition("/")[0], paths.ACL_CHANGES):
        zk.create_recursive(path, fail_if_exists=False)
    told = {}
    return AclStore(zk, SystemClock(), told.__setitem__), told


def stored(zk):
    found = zip(PATTERNS, zk.read_all(list(map(path_of, PATTERNS))), strict=True)
    return {pattern: frozenset() if znode is None else decode_entries(znode[0]) for pattern, znode in found}


@pytest.mark.parametrize("loses_answers", [True, False])
def test_acls_are_worked_out_once_and_all_are_announced(zk, acls, loses_answers):
    (store, told), zk.session.loses_answers, seen = acls, loses_answers, []
    for wanted in (ALICE, ALICE | BOB, frozenset()):
        before, zk.session.trips = set(zk.children(paths.ACL_CHANGES)), 0
        assert not store.change_all(dict.fromkeys(PATTERNS, lambda _, wanted=wanted: seen.append(1) or wanted))
        assert loses_answers or zk.session.trips == 3
        assert told == stored(zk) == dict.fromkeys(PATTERNS, wanted)
        new = set(zk.children(paths.ACL_CHANGES)) - before
        assert {zk.read(f"{paths.ACL_CHANGES}/{each}")[0] for each in new} == {f"TOPIC:{it}".encode() for it in NAMES}
    assert len(seen) == 3 * len(PATTERNS)


def test_an_acl_of_another_writer_is_kept_and_an_unreadable_znode_fails_alone(zk, acls):
    store, told = acls
    zk.create_recursive(path_of(broken := Pattern(ResourceType.TOPIC, "broken")), b"{")
    other = AclStore(zk, SystemClock(), lambda *_: None)
    zk.session.before_write = partial(other.change, PATTERNS[2], BOB.union)
    assert list(store.change_all(dict.fromkeys([broken, *PATTERNS], ALICE.union))) == [broken]
    assert told == stored(zk) == dict.fromkeys(PATTERNS, ALICE) | {PATTERNS[2]: ALICE | BOB}


def test_partitions_are_added_to_the_topic_that_has_the_name_at_that_time(zk, admin):
    admin.create_topics(new_topics(admin))
    cache, recreated = MetadataCache(1), []
    cache.begin_with(LiveBroker(1, {"PLAINTEXT": ("127.0.0.1", 9092)}, None))

    def recreate():
        zk.delete_topic_trees(["b"], -1)
        recreated.append(admin.create_topic("b", {0: [1]}))

    zk.session.before_write = recreate
    topics = TopicAdmin(KafkaConfig({"zookeeper.connect": "127.0.0.1:1", "broker.id": "1"}), admin, cache, None)
    grown = [CreatePartitionsTopic(name=name, count=2, assignments=None) for name in "ab"]
    topics.create_partitions(grown, 0, False, lambda results: None)
    assert (zk.topic("b").topic_id, len(zk.topic("b").assignment)) == (*recreated, 2)


def test_configs_that_were_read_ahead_do_not_stay_on_a_topic_that_is_created_again():
    zk, applied = ZkClient(Counted(ZooKeeperModel(ManualClock()))), {}
    zk.create_startup_paths()
    zk.register_controller(1, 1)
    admin = AdminZkClient(zk, chance=SeededChance(1))
    for name in "ab":
        admin.create_topic(name, {0: [1]}, {"retention.ms": "1000"})

    def apply(name, overrides):
        applied[name] = overrides["retention.ms"]
        if name == "a":
            zk.delete_topic_configs(["b"], -1)
            zk.delete_topic_trees(["b"], -1)
            admin.create_topic("b", {0: [1]}, {"retention.ms": "-1"})

    ConfigListener(zk, {"topics": apply}, ManualClock())._apply("topics/a", "topics/b")
    assert applied == {"a": "1000", "b": "-1"}
