"""With the checklist's settings, librdkafka's transactions get past a group coordinator that has fallen silent."""

import re
from concurrent.futures import ThreadPoolExecutor, wait
from itertools import count, islice

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from odradek import Cluster
from tests.support.paths import ROOT


def checklists_settings():
    page = (ROOT / "docs/operations/production.md").read_text(encoding="utf-8")
    return dict(re.findall(r"`([a-z.]+)=(\d+)`", re.search(r"^\| librdkafka, .*", page, re.MULTILINE)[0]))


class Service:
    def __init__(self, cluster, group):
        self.group = group
        config = {**cluster.client_config, **checklists_settings(), "log_level": 0}
        self._producer = Producer({**config, "transactional.id": group})
        self._producer.init_transactions()
        consumer = Consumer({**config, "group.id": group})
        self._metadata = consumer.consumer_group_metadata()
        consumer.close()

    def commit(self, offset):
        while True:
            self._producer.begin_transaction()
            try:
                for partition in range(3):
                    self._producer.produce("results", self.group, partition=partition)
                self._producer.send_offsets_to_transaction([TopicPartition("orders", 0, offset)], self._metadata)
                return self._producer.commit_transaction()
            except KafkaException as error:
                if error.args[0].fatal():
                    raise
                self._producer.abort_transaction()


def test_no_service_hangs_in_send_offsets_to_transaction():
    with Cluster(brokers=3) as cluster, ThreadPoolExecutor(6) as pool:
        cluster.create_topic("orders")
        cluster.create_topic("results", 3)
        groups = (group for number in count() if cluster.coordinator(group := f"service-{number}") == 0)
        services = [Service(cluster, group) for group in islice(groups, 6)]
        for each in services:
            each.commit(1)
        cluster.pause(0)
        try:
            done, hanging = wait([pool.submit(each.commit, 2) for each in services], timeout=120)
            assert (len(hanging), [each.result() for each in done]) == (0, [None] * 6)
            cluster.consume("results", 36)
            assert len(cluster.consume("results")) == 36
            for each in services:
                assert cluster.committed(each.group, "orders") == {0: 2}
        finally:
            cluster.resume(0)  # a new connection frees those that hang
