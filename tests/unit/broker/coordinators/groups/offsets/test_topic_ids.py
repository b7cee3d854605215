"""Offsets belong to a topic id, so a coordinator need not see a deletion."""

import copy
import itertools
import sys
import threading

import pytest

from odradek.broker.coordinators.groups.group_offsets import Committer, OffsetAndMetadata
from odradek.broker.coordinators.groups.lag.consumer_groups import LagMeasurement
from odradek.broker.coordinators.groups.offsets.topic_ids import TopicIds
from odradek.network.protocol.messages.offset_commit_value import OffsetCommitValue
from tests.support.groups import Topics, partition
from tests.support.offset_stores import Store

HOUR = 3_600_000


def store_with_offsets(has_kafka4=True, **settings):
    store = Store(has_kafka4, **settings)
    store.commit(500)
    store.commit(7, name="u-0")
    return store


def without_registry(store):
    """The offsets that a coordinator without any knowledge of topics finds in the log."""
    store.registry.is_down = True
    store.restart(Topics())
    return store.running.committed()


@pytest.mark.parametrize("producer_id", [None, 1])
@pytest.mark.parametrize(("has_kafka4", "version"), [(True, 4), (False, 3)])
def test_the_id_is_stored_only_with_the_feature(has_kafka4, version, producer_id):
    store = Store(has_kafka4)
    store.commit(500, producer_id)
    ((_, value),) = store.log.entries()
    topic_id = store.topics.topic_ids["t"] if has_kafka4 else bytes(16)
    stored = OffsetCommitValue(offset=500, commit_timestamp=store.running.clock.wall_ms(), topic_id=topic_id)
    assert value == stored.encode_versioned(version)


@pytest.mark.parametrize("metadata", [None, Topics()], ids=["with metadata", "before the first metadata"])
@pytest.mark.parametrize(("has_kafka4", "partitions"), [(True, 2), (True, 0), (False, 0)])
def test_a_load_removes_the_offsets_of_a_topic_that_was_deleted_meanwhile(has_kafka4, partitions, metadata):
    store = store_with_offsets(has_kafka4)
    store.commit(501, 1, "t-1")
    store.recreate(partitions)
    store.restart(metadata)
    assert store.offset(require_stable=True) == -1
    store.end(1, True)
    assert store.running.committed() == without_registry(store) == {"u-0": 7}


@pytest.mark.parametrize("is_replaced", [False, True], ids=["unknown", "replaced by mistake"])
def test_offsets_outlast_a_restore_that_lacks_their_topic(is_replaced):
    store = store_with_offsets()
    topic_id, store.registry.restored = store.topics.topic_ids["t"], len(store.log.batches[store.number])
    store.commit(501, name="t-1")
    store.recreate(2 * is_replaced)
    store.restart()
    assert store.offset() == (-1 if is_replaced else 500)
    store.running.core.removal.expire()
    if is_replaced:
        store.delete_topic()
    store.topics.set("t", 2)
    store.topics.topic_ids["t"] = topic_id
    store.restart()
    assert store.running.committed() == {"t-0": 500, "u-0": 7}


def test_a_load_removes_an_offset_without_an_id_if_its_partition_is_gone():
    store = Store(has_kafka4=False)
    store.commit(500, name="t-1")
    store.recreate(1)
    store.restart()
    assert store.running.committed() == {}


def test_offsets_without_an_id_are_kept_and_take_that_of_their_topic():
    store = store_with_offsets(has_kafka4=False)
    store.has_kafka4 = True
    store.restart()
    assert store.running.committed() == {"t-0": 500, "u-0": 7}
    store.recreate()
    assert store.running.committed() == {"u-0": 7}


@pytest.mark.parametrize("has_kafka4", [True, False])
def test_an_unseen_deletion_hides_the_offset_and_the_next_expiry_removes_it(has_kafka4):
    store = store_with_offsets(has_kafka4, retention_check_interval_ms=HOUR)
    store.recreate()
    assert (store.offset(), store.running.committed()) == (-1, {"u-0": 7})
    core = store.running.core
    lag = LagMeasurement(core.owned.all_groups, lambda _: {}, lambda: None, 9, stale_test=core.removal.stale_test)
    assert [each.topic for each in lag.take().topics] == ["u"]
    store.running.advance(HOUR, HOUR)
    assert without_registry(store) == {"u-0": 7}


@pytest.mark.parametrize("producer_id", [None, 1])
def test_a_late_notice_of_the_deletion_spares_the_new_topic(producer_id):
    store = store_with_offsets()
    store.commit(501, name="t-1")
    store.recreate()
    store.commit(3, producer_id)
    store.notify()
    store.end(1, True)
    assert store.running.committed() == without_registry(store) == {"t-0": 3, "u-0": 7}


@pytest.mark.parametrize("commit", [True, False])
def test_a_load_spares_an_open_transaction_on_the_new_topic(commit):
    store = store_with_offsets()
    store.recreate()
    store.commit(3, 1)
    store.restart(Topics())
    assert (store.offset(), store.offset(require_stable=True)) == (-1, "unstable")
    store.end(1, commit)
    assert store.offset() == store.offset(store.replayed()) == (3 if commit else -1)


def test_outdated_metadata_neither_hides_nor_removes_an_offset_of_the_new_topic():
    store = Store(retention_check_interval_ms=HOUR)
    outdated = copy.deepcopy(store.topics)
    store.recreate()
    store.commit(3)
    store.restart(outdated)
    store.running.advance(HOUR, HOUR)
    assert store.offset() == 3


def test_without_the_registry_only_another_id_in_the_metadata_hides_an_offset():
    store = store_with_offsets()
    assert without_registry(store) == {"t-0": 500, "u-0": 7}
    store.recreate()
    store.restart()
    assert store.running.committed() == {"u-0": 7}


def test_a_commit_that_the_deletion_overtook_is_removed():
    store = Store(has_kafka4=False)
    offsets = {partition("t-0"): OffsetAndMetadata(500, topic_id=store.topics.topic_ids["t"])}
    store.delete_topic()
    store.running.offsets.commit_group([(Committer("g"), offsets, lambda _: None)])
    store.running.core.removal.remove_if_deleted("g", offsets)
    assert without_registry(store) == {}


def test_outdated_metadata_removes_nothing_while_the_registry_is_down():
    store = Store(retention_check_interval_ms=HOUR)
    outdated = copy.deepcopy(store.topics)
    store.recreate()
    store.commit(3)
    store.registry.is_down = True
    store.restart(outdated)
    store.running.advance(HOUR, HOUR)
    store.running.topics = store.topics
    store.notify()
    assert store.running.committed() == without_registry(store) == {"t-0": 3}


@pytest.mark.parametrize("producer_id", [None, 1])
def test_an_offset_is_kept_if_the_metadata_lacks_a_lower_partition(producer_id):
    """A controller does not describe a partition that has never had a leader."""
    store = Store()
    store.topics.topics["t"] = range(1, 2)
    store.commit(500, producer_id, "t-1")
    store.end(1, True)
    store.notify()
    assert store.running.committed() == {"t-1": 500}


def test_a_commit_is_kept_if_the_metadata_has_lost_only_the_id():
    """A controller with an `inter.broker.protocol.version` below 2.8 sends no ids."""
    store = Store(has_kafka4=False)
    offsets = {partition("t-0"): OffsetAndMetadata(500, topic_id=store.topics.topic_ids.pop("t"))}
    store.running.offsets.commit_group([(Committer("g"), offsets, lambda _: None)])
    store.running.core.removal.remove_if_deleted("g", offsets)
    assert store.offset() == 500


def test_a_load_keeps_the_offset_of_a_partition_that_a_restored_registry_lacks():
    store = Store()
    store.commit(500, name="t-1")
    store.topics.set("t", 1)
    store.restart()
    store.topics.set("t", 2)
    assert store.running.committed() == without_registry(store) == {"t-1": 500}


def interrupted(work, other, step):
    """Run `other` at this call or return within `work`, as another thread could. False if there are fewer."""
    steps = itertools.count()
    sys.setprofile(lambda *_: next(steps) == step and other())
    try:
        work()
    finally:
        sys.setprofile(None)
    return next(steps) > step


@pytest.mark.parametrize("order", [1, -1], ids=["a removal within a load", "a load within a removal"])
def test_the_load_of_another_partition_makes_no_new_offset_removable(order):
    store = Store()
    outdated = copy.deepcopy(store.topics)
    store.recreate()
    store.commit(3)
    group, removed = store.running.owned.find("g"), []

    def overlap(step):
        ids, store.registry.is_down = TopicIds(lambda: outdated, store.registry), True
        ids.review([group], 0, 0)
        store.registry.is_down = False
        both = lambda: ids.review([group], 1, 0), lambda: removed.extend(group.offsets.matching(ids.removable_test()))
        return interrupted(*both[::order], step)

    assert len(list(itertools.takewhile(overlap, itertools.count()))) > 10
    assert not removed


def test_a_slow_load_does_not_undo_what_a_later_one_has_found():
    store = Store()
    store.commit(1)
    early, cache = store.running.owned.find("g"), [copy.deepcopy(store.topics)]
    store.recreate()
    second = copy.deepcopy(store.topics)
    store.recreate()
    store.restart()
    store.commit(3)
    late, find = store.running.owned.find("g"), store.registry.find
    ids = TopicIds(lambda: cache[0], store.registry)
    later_load = threading.Thread(target=ids.review, args=([late], 1, 0))

    def find_slowly(*arguments):
        cache[0], store.registry.find = second, find
        later_load.start()
        later_load.join(0.2)
        return find(*arguments)

    store.registry.find = find_slowly
    ids.review([early], 0, 0)
    later_load.join()
    assert not late.offsets.matching(ids.removable_test())
