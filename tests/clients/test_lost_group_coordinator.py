"""With the checklist's settings, librdkafka's transactions get past a group coordinator that has fallen silent."""

import re
from itertools import count, islice
from threading import Thread

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from odradek import Cluster
from tests.support.paths import ROOT
from tests.support.polling import eventually


def checklists_settings():
    page = (ROOT / "docs/operations/production.md").read_text(encoding="utf-8")
    return dict(re.findall(r"`([a-z.]+)=(\d+)`", re.search(r"^\| librdkafka, .*", page, re.MULTILINE)[0]))


class Service:
    def __init__(self, cluster, group):
        self.group, self.offset = group, None
        config = {**cluster.client_config, **checklists_settings(), "log_level": 0}
        self._producer = Producer({**config, "transactional.id": group})
        self._producer.init_transactions()
        consumer = Consumer({**config, "group.id": group})
        self._metadata = consumer.consumer_group_metadata()
        consumer.close()

    def commit(self, offset):
        while self.offset != offset:
            self._producer.begin_transaction()
            try:
                for partition in range(3):
                    self._producer.produce("results", self.group, partition=partition)
                self._producer.send_offsets_to_transaction([TopicPartition("orders", 0, offset)], self._metadata)
                self._producer.commit_transaction()
                self.offset = offset
            except KafkaException as error:
                if error.args[0].fatal():
                    raise
                self._producer.abort_transaction()


def test_no_service_hangs_in_send_offsets_to_transaction():
    with Cluster(brokers=3) as cluster:
        cluster.create_topic("orders")
        cluster.create_topic("results", 3)
        groups = (group for number in count() if cluster.coordinator(group := f"service-{number}") == 0)
        services = [Service(cluster, group) for group in islice(groups, 6)]
        for each in services:
            each.commit(1)
        cluster.pause(0)
        for each in services:
            Thread(target=each.commit, args=[2], daemon=True).start()  # nothing can end a call that hangs
        cluster.consume("results", 36, timeout=120)
        for each in services:
            eventually(lambda each=each: each.offset == 2)
            assert cluster.committed(each.group, "orders") == {0: 2}
        assert len(cluster.consume("results")) == 36
