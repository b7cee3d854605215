"""`log give-up` names each transaction whose outcome it may have lost, and shows no aborted record as committed."""

import os
import re

import pytest
from confluent_kafka import Producer

from tests.cluster.test_only_copies import SEGMENT, SETTINGS, SYNCS, Site
from tests.support.batches import iter_batches
from tests.support.polling import TIMEOUT_S, eventually
from tests.support.replication import QUIET


@pytest.fixture
def site(tmp_path, chroot):
    made = Site(["odradek"], tmp_path, chroot, SETTINGS | {SYNCS: "true", "transaction.state.log.num.partitions": "1"})
    yield made
    made.kill()


def transact(site, topic, *outcomes):
    """Each record's value is the outcome of its transaction."""
    producer = Producer({"bootstrap.servers": site.bootstrap, "transactional.id": topic, **QUIET})
    producer.init_transactions(TIMEOUT_S)
    producer.list_topics(topic, TIMEOUT_S)
    for outcome in outcomes:
        producer.begin_transaction()
        producer.produce(topic, outcome)
        assert producer.flush(TIMEOUT_S) == 0
        getattr(producer, f"{outcome}_transaction")(TIMEOUT_S)
    eventually(lambda: "Complete" in site.run(f"transactions describe {topic}").out)
    site.write(topic)


def committed(site, topic):
    return site.run(f"consume {topic} --from-beginning --exit-at-end --read-committed").out.split()


def give_up(site, topic):
    done = site.run(f"log give-up {topic}:0")
    return done.code, " ".join(done.err.split())


def test_transactions_that_lose_their_markers_are_ended_or_named(site):
    outcomes = {"last": ["abort"], "earlier": ["commit", "abort"], "short": ["commit"], "known": ["commit"]}
    outcomes["compacted"] = ["abort"]
    site.begin(*outcomes)
    for topic, each in outcomes.items():
        transact(site, topic, *each)
    assert site.run("configs set --topic compacted cleanup.policy=compact min.compaction.lag.ms=3600000").code == 0
    assert site.owner.stop() == 0
    site.bring_back(site.owner)
    site.owner.kill()

    def damage(topic):
        path = site.owner.data / f"{topic}-0" / SEGMENT
        data = bytearray(path.read_bytes())
        plain, record, marker, *_ = (each.size_in_bytes for each in iter_batches(bytes(data)))
        data[plain + record + marker - 3] ^= 1
        path.write_bytes(data)
        return path, plain + record

    for topic in ("last", "earlier", "compacted"):
        damage(topic)
    os.truncate(*damage("short"))
    site.bring_back(site.owner)
    eventually(lambda: "the last records of" in site.health()[1])
    for topic, left in {"last": 2, "earlier": 2, "short": 1, "compacted": 2}.items():
        code, message = give_up(site, topic)
        assert (code, f"at offset 1 of {topic}-0 counts as aborted" in message) == (1, True), message
        assert (give_up(site, topic)[0], committed(site, topic)) == (0, ["record"] * left)

    assert site.owner.stop() == 0
    for snapshot in damage("known")[0].parent.glob("*.snapshot"):
        snapshot.unlink()
    site.bring_back(site.owner)
    site.run("log scrub --topic known --wait-ms 30000")
    code, message = give_up(site, "known")
    assert (code, give_up(site, "known")[0]) == (1, 1), message
    assert site.run(re.search("`odradek (transactions abort [^`]+)`", message)[1]).code == 0
    assert (give_up(site, "known")[0], committed(site, "known")) == (0, ["record"] * 2)
