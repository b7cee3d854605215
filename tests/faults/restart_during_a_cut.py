"""`python -m tests.faults.restart_during_a_cut DIRECTORY [SOURCE]`, in network namespaces.

The machine with a group's coordinator and a partition's leader is cut off, and a transactional job goes on at their
successors. It then restarts with `assign()`, and knows only the address of that machine.
"""

import json
import sys
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path

from confluent_kafka import OFFSET_STORED, Consumer, Producer, TopicPartition

from benchmarks.failures.lost_machine.faults import FAULTS
from benchmarks.failures.lost_machine.machines import MACHINES, Machines
from odradek.client.admin.topics import create_topic
from tests.campaign import isolation
from tests.campaign.network import Network
from tests.support.commands import run
from tests.support.polling import eventually

TOPIC = "orders"


def consumer_of(servers, group):
    settings = {"bootstrap.servers": servers, "group.id": group, "enable.auto.commit": False, "log_level": 0}
    return closing(Consumer(settings | {"auto.offset.reset": "earliest"}))


def work(servers, group, partition, done):
    """Write fifteen more records, and commit an offset in a transaction."""
    producer = Producer({"bootstrap.servers": servers, "log_level": 0})
    for _ in range(15):
        producer.produce(TOPIC, b"order", partition=partition)
    assert producer.flush(60) == 0
    job = Producer({"bootstrap.servers": servers, "transactional.id": f"job-{done}", "log_level": 0})
    with consumer_of(servers, group) as consumer:
        job.init_transactions(60)
        job.begin_transaction()
        job.send_offsets_to_transaction(
            [TopicPartition(TOPIC, partition, done)], consumer.consumer_group_metadata(), 60
        )
        job.commit_transaction(60)


def first_offset(servers, group, position):
    with consumer_of(servers, group) as consumer:
        consumer.assign([position])
        records = eventually(lambda: [each for each in consumer.consume(1, 0.2) if not each.error()])
        return records[0].offset()


def main(directory, source=None):
    with ExitStack() as stack:
        machines = Machines(Network(len(MACHINES)), directory, stack, False, source)
        for number in MACHINES:
            machines.start_zookeeper(number)
        victim = machines.wait_for_quorum().index("follower")
        other = (victim + 1) % 3
        machines.start_brokers("odradek", other, 1, {})
        client, cut_off, reached = machines.client, *(f"{machines.hosts[each]}:9092" for each in (victim, other))
        create_topic(client, TOPIC, len(MACHINES), len(MACHINES))
        eventually(lambda: machines.seen_by(other, [TOPIC]) == (set(MACHINES), True))
        partition = next(each.partition for each in client.topic(TOPIC).partitions.values() if each.leader == victim)
        group = next(name for number in count() if client.coordinator(name := f"group-{number}").id == victim)
        work(reached, group, partition, 5)

        FAULTS["cut"].begin(machines, victim, stack)
        eventually(lambda: victim not in machines.seen_by(other, [TOPIC])[0])
        work(reached, group, partition, 20)
        positions = {"from its commit": OFFSET_STORED, "from its own position": 20}
        firsts = {
            name: first_offset(cut_off, group, TopicPartition(TOPIC, partition, at)) for name, at in positions.items()
        }
        eventually(lambda: machines.logged("this broker is isolated"))
        health = run("cluster", "health", "-b", cut_off)
    result = {"victim": victim, "first offsets": firsts, "health": [health.code, health.out + health.err]}
    (directory / "result.json").write_text(json.dumps(result))


if __name__ == "__main__":
    isolation.enter(__spec__.name)
    main(*map(Path, sys.argv[1:]))
