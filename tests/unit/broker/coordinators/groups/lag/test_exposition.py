"""When a scrape takes a sample of the consumer group lag, and what it shows of it."""

import asyncio

import pytest
from prometheus_client.parser import text_string_to_metric_families

from odradek.broker.coordinators.groups.lag.consumer_groups import LagSample, PartitionLag, TopicLag
from odradek.broker.coordinators.groups.lag.exposition import MIN_REST_MS, REST_FACTOR, WAIT_MS, GroupLag, lag_lines
from odradek.timer.clock import ManualClock


class Scraped:
    """The number of members in a sample tells which one it is."""

    def __init__(self):
        self.clock = ManualClock()
        self.taken = self.duration_ms = 0
        self.is_stuck = False
        self.error = None
        self.lag = GroupLag(self.take, self.clock, lambda: None if self.is_stuck else self.lag.step())

    def take(self):
        if self.error:
            raise self.error
        self.taken += 1
        self.clock.advance(self.duration_ms)
        return LagSample(members={"g": self.taken})

    def scrape(self, wait_ms=0):
        async def run():
            asyncio.get_running_loop().call_soon(self.clock.advance, wait_ms)
            return await self.lag.lines()

        return {name: value for name, _, value in parsed(asyncio.run(run()))}


def parsed(lines):
    families = text_string_to_metric_families("".join(lines))
    return [(sample.name, sample.labels, sample.value) for family in families for sample in family.samples]


def test_nothing_is_measured_without_a_scrape():
    broker = Scraped()
    broker.lag.step()
    assert broker.taken == 0


@pytest.mark.parametrize(("duration_ms", "rest_ms"), [(0, MIN_REST_MS), (900, 900 * REST_FACTOR)])
def test_frequent_scrapes_share_a_sample(duration_ms, rest_ms):
    broker = Scraped()
    broker.duration_ms = duration_ms
    assert broker.scrape()["kafka_consumergroup_members"] == 1
    broker.clock.advance(rest_ms - 1)
    assert broker.scrape()["kafka_consumergroup_members"] == 1
    broker.clock.advance(1)
    assert broker.scrape()["kafka_consumergroup_members"] == 2


def test_a_slow_sample_leaves_the_previous_one_with_its_age():
    broker = Scraped()
    broker.scrape()
    broker.is_stuck = True
    broker.clock.advance(15_000)
    shown = broker.scrape(WAIT_MS)
    assert shown["kafka_consumergroup_members"] == 1
    assert shown["odradek_consumergroup_lag_age_seconds"] == 16


def test_a_failed_sample_shows_nothing_and_is_taken_again():
    broker = Scraped()
    broker.scrape()
    broker.clock.advance(MIN_REST_MS)
    broker.error = RuntimeError("planted")
    with pytest.raises(RuntimeError, match="planted"):
        broker.scrape()
    broker.error = None
    assert broker.scrape() == {}
    broker.clock.advance(MIN_REST_MS)
    assert broker.scrape()["kafka_consumergroup_members"] == 2


def test_names_labels_and_values():
    topic = TopicLag('g"', "t", 9, 6, [PartitionLag(0, 4, 6, True), PartitionLag(1, 5, None)])
    labels = {"consumergroup": 'g"', "topic": "t"}
    assert parsed(lag_lines(LagSample({'g"': 2}, [topic], 1, 2, 3, {'g"': 7}), 500)) == [
        ("kafka_consumergroup_members", {"consumergroup": 'g"'}, 2),
        ("kafka_consumergroup_current_offset", labels | {"partition": "0"}, 4),
        ("kafka_consumergroup_current_offset", labels | {"partition": "1"}, 5),
        ("kafka_consumergroup_lag", labels | {"partition": "0"}, 6),
        ("kafka_consumergroup_current_offset_sum", labels, 9),
        ("kafka_consumergroup_lag_sum", labels, 6),
        ("odradek_consumergroup_assigned", labels | {"partition": "0"}, 1),
        ("odradek_consumergroup_assigned", labels | {"partition": "1"}, 0),
        ("odradek_consumergroup_generation", {"consumergroup": 'g"'}, 7),
        ("odradek_consumergroup_lag_age_seconds", {}, 0.5),
        ("odradek_consumergroup_lag_missing_offsets", {"reason": "unavailable"}, 1),
        ("odradek_consumergroup_lag_missing_offsets", {"reason": "summed_only"}, 2),
        ("odradek_consumergroup_lag_missing_offsets", {"reason": "omitted"}, 3),
    ]
