"""The application's topics."""

import argparse
from typing import Self

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

PARTITIONS = 3


class Topics:
    def __init__(self, servers: str, name: str = "orders") -> None:
        self.servers = servers
        self.placed = name
        self.accepted = f"{name}-accepted"
        self.dead_letters = f"{name}-dead-letters"
        self.revenue = f"{name}-revenue"
        self.group = f"{name}-service"
        # Below level 3, librdkafka does not log each attempt to reach a broker that is down.
        self.client_config = {"bootstrap.servers": servers, "log_level": "2"}

    @classmethod
    def from_command_line(cls, description: str | None) -> Self:
        """The topics, created if necessary, on the cluster that the program's argument names."""
        parser = argparse.ArgumentParser(description=description)
        parser.add_argument("address", help="HOST:PORT of a broker")
        topics = cls(parser.parse_args().address)
        topics.create()
        return topics

    def create(self) -> None:
        """Create those that are missing, with up to three replicas."""
        admin = AdminClient({**self.client_config})
        try:
            replicas = min(3, len(admin.list_topics(timeout=15).brokers))
        except KafkaException:
            raise SystemExit(f"No broker answers at {self.servers}.") from None
        config = {"min.insync.replicas": str(min(2, replicas))}
        names = (self.placed, self.accepted, self.dead_letters, self.revenue)
        for result in admin.create_topics([NewTopic(n, PARTITIONS, replicas, config=config) for n in names]).values():
            try:
                result.result()
            except KafkaException as error:
                if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                    raise
