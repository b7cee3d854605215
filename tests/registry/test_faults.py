"""Three instances on three brokers under concurrent registrations, kills and pauses.

The seed fixes the order of the faults and each client's requests, but not their timing.
"""

import contextlib
import http.client
import itertools
import json
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from odradek.dev.ports import free_ports
from odradek.network.client.cluster_client import TRANSACTION_COORDINATOR
from odradek.registry.store import transactional_id
from tests.support.polling import eventually
from tests.support.registry import Registry, Rest, avro

pytestmark = pytest.mark.long

CLIENTS = 6
FAULTS = ["pause writer"] * 4 + ["kill writer"] * 2 + ["kill all", "kill broker", "pause broker", "pause coordinator"]
LOST_CONNECTION = (OSError, http.client.HTTPException)


class Clients:
    """Register schemas through random instances, and keep what was acknowledged."""

    def __init__(self, urls, seed):
        self.urls, self.seed = urls, seed
        self.acknowledged = []
        self.stopping = threading.Event()

    def run(self, number):
        chance = random.Random(f"{self.seed}-{number}")
        for turn in itertools.count():
            # Every fifth schema is one that other clients register too, under other subjects.
            name = f"Shared{chance.randrange(40)}" if turn % 5 == 0 else f"Own{number}_{turn}"
            subject, schema = f"subject{chance.randrange(200)}", avro(name)
            writing, reading = (Rest(url, timeout_s=4) for url in chance.sample(self.urls, 2))
            if self.stopping.is_set():
                return
            try:
                reply = writing.try_register(subject, schema)
                assert reply.status in (200, 500), reply
                if reply.status == 200:
                    self.acknowledged.append((subject, reply.body["version"], reply.body["id"], name))
                    read = reading.call("GET", f"/schemas/ids/{reply.body['id']}/schema")
                    assert read.status == 500 or read.body == schema, f"id {reply.body['id']} of {name} is {read}"
            except LOST_CONNECTION:
                time.sleep(0.1)

    def wait_for_progress(self, running):
        target = len(self.acknowledged) + 15
        eventually(lambda: len(self.acknowledged) >= target or any(each.done() for each in running), "progress")
        for each in running:
            if each.done():
                each.result()


def inject(fault, cluster, registries, progress):
    """Registrations must continue during the fault, unless no instance is left."""
    if fault == "kill all":
        for each in registries:
            each.kill()
        for each in [each.launch() for each in registries]:
            each.wait_ready()
        return
    if fault.endswith("writer"):
        victim = eventually(lambda: next((each for each in registries if each.get("/health")["writer"]), None))
    else:
        cluster.wait_ready()
        with cluster.client() as client:

            def in_sync():
                partition = client.topic("_schemas", refresh=True).partitions[0]
                return len(partition.isr) == 3 and partition

            victim = cluster.brokers[eventually(in_sync).leader]
            if fault.endswith("coordinator"):
                victim = cluster.brokers[client.coordinator(transactional_id("_schemas"), TRANSACTION_COORDINATOR).id]
    harm, cure = (victim.pause, victim.resume) if fault.startswith("pause") else (victim.kill, victim.start)
    harm()
    progress()
    cure()


@pytest.mark.parametrize("seed", [1])
def test_no_id_is_given_twice_and_none_is_lost(make_cluster, tmp_path, seed):
    cluster = make_cluster(["odradek"] * 3, settings={"zookeeper.session.timeout.ms": "6000"})
    with contextlib.ExitStack() as stack:
        registries = [Registry(cluster.bootstrap, tmp_path / str(port), port=port) for port in free_ports(3)]
        for each in registries:
            stack.callback(each.kill)
            each.start()
        registries[0].ok("PUT", "/config", {"compatibility": "NONE"})
        clients = Clients([each.url for each in registries], seed)
        with ThreadPoolExecutor(CLIENTS) as threads:
            running = [threads.submit(clients.run, number) for number in range(CLIENTS)]
            try:
                for fault in random.Random(seed).sample(FAULTS, len(FAULTS)):
                    clients.wait_for_progress(running)
                    inject(fault, cluster, registries, lambda: clients.wait_for_progress(running))
                clients.wait_for_progress(running)
            finally:
                clients.stopping.set()
        for each in running:
            each.result()

        registries[0].kill()
        registries[0].start()  # this one knows only what the topic has
        for each in registries:
            eventually(lambda each=each: each.call("GET", "/subjects/none/versions").status == 404, "catching up")
            stored = {
                (v["subject"], v["version"], v["id"], json.loads(v["schema"])["name"]) for v in each.get("/schemas")
            }
            assert set(clients.acknowledged) - stored == set()
            pairs = {(schema_id, name) for _, _, schema_id, name in stored}
            assert len(pairs) == len({schema_id for schema_id, _ in pairs}) == len({name for _, name in pairs})
            assert "Traceback" not in each.log_file.read_text()
    print(f"{len(clients.acknowledged)} registrations were acknowledged")
