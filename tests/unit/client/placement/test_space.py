"""Which moves fit, by what the brokers report."""

import pytest

from odradek.client.placement.replicas import Ongoing
from odradek.client.placement.space import Space
from odradek.log.topic_partition import TopicPartition
from odradek.network.protocol.messages.describe_log_dirs import DescribeLogDirsResult

GB = 10**9
A, B = TopicPartition("t", 0), TopicPartition("t", 1)


def space_of(*disks):
    """Each disk is a host and the name of a file system, with room for one of the two partitions."""
    space = Space()
    space.sizes = {A: 10 * GB, B: 10 * GB}
    for broker, (host, name) in enumerate(disks):
        space.add(broker, host, DescribeLogDirsResult(total_bytes=100 * GB, usable_bytes=24 * GB, file_system=name))
    return space


@pytest.mark.parametrize(
    ("hosts", "names", "fitting"),
    [("ab", "xx", [A]), ("aa", "xy", [A, B]), ("aa", ["", ""], [A]), ("ab", ["", ""], [A, B])],
)
def test_a_shared_file_system_counts_once(hosts, names, fitting):
    assert space_of(*zip(hosts, names, strict=True)).fit({A: [0], B: [1]}).partitions == fitting


def test_a_move_in_progress_keeps_its_space():
    space = space_of("ax")
    space.promise({A: Ongoing([0, 1], adding=[0], removing=[1])})
    assert list(space.fit({B: [0]}).short) == [B]


def test_unknown_free_space_only_warns():
    space = space_of()
    space.add(0, "a", DescribeLogDirsResult())
    assert space.fit({A: [0], B: [0]}).partitions == [A, B]
    assert space.doubts({A: [0]}) == ["the free space of broker 0 is unknown, so the moves may not fit"]


def test_a_full_disk_of_apache_kafka_does_not_hide_another_of_its_size():
    space = space_of(("a", ""))
    space.add(1, "a", DescribeLogDirsResult(total_bytes=100 * GB, usable_bytes=GB))
    assert space.fit({A: [1], B: [0]}).partitions == [B]


@pytest.mark.parametrize(
    ("free", "size", "fits"),
    [
        (3.5, 0.00012, True),
        (3.5, 1.5, True),
        (3.5, 1.7, False),
        (0.25, 0.00012, False),
        (20, 14.5, True),
        (20, 14.7, False),
    ],
)
def test_a_move_leaves_the_reserve_and_the_smaller_of_the_margin_and_its_size(free, size, fits):
    space = Space()
    space.sizes = {A: int(size * GB)}
    space.add(0, "a", DescribeLogDirsResult(total_bytes=350 * GB, usable_bytes=int(free * GB), reserved_bytes=GB // 4))
    assert space.fit({A: [0]}).partitions == [A] * fits


def test_a_target_that_will_be_nearly_full_gets_a_warning():
    space = space_of("ax")
    space.sizes[B] = GB
    (warning,) = space.doubts({A: [0]})
    assert ("of broker 0 will be 86 % full" in warning, space.doubts({B: [0]})) == (True, [])
