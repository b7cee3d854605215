"""One history in the formats of three registries. The records are built here, not captured from those programs.

Subject a has the ids 1 and 2, b is soft-deleted with id 3, and c had id 4 and is permanently deleted.
"""

import contextlib
import json

from odradek.client.admin.topics import create_topic
from odradek.client.outgoing import Batch
from odradek.client.producer import Producer, ProducerSettings

EXPECTED = {("a", 1): (1, False), ("a", 2): (2, False), ("b", 1): (3, True)}


def _schema(subject, version, schema_id, text):
    key = {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}
    return key, {"subject": subject, "version": version, "id": schema_id, "schema": text, "deleted": False}


_HISTORY = [
    _schema("a", 1, 1, '{ "type" : "int" }'),
    _schema("a", 2, 2, '"long"'),
    _schema("b", 1, 3, '"string"'),
    _schema("c", 1, 4, '"double"'),
    ({"keytype": "CONFIG", "magic": 0}, {"compatibilityLevel": "FULL"}),
    ({"keytype": "CONFIG", "subject": "a", "magic": 0}, {"compatibilityLevel": "NONE"}),
    ({"keytype": "DELETE_SUBJECT", "subject": "b", "magic": 0}, {"subject": "b", "version": 1}),
]

CONFLUENT = [
    ({"keytype": "NOOP", "magic": 0}, None),
    *_HISTORY,
    (_HISTORY[3][0], None),
    ({"keytype": "CONTEXT", "tenant": "default", "context": ".eu", "magic": 0}, {"context": ".eu"}),
    ({"keytype": "ASSOC", "subject": "a", "magic": 0}, {"anything": []}),
]

# Its keys have had another order, and a null subject for the global config.
KARAPACE = [({"subject": None} | dict(reversed(key.items())), value) for key, value in _HISTORY]
KARAPACE.append((KARAPACE[3][0], None))

REDPANDA = [(key | {"seq": offset, "node": 0}, value) for offset, (key, value) in enumerate(_HISTORY)]
REDPANDA.append((REDPANDA[3][0], None))
# A node that lost the race for offset 1.
REDPANDA.append((_schema("loser", 1, 2, "")[0] | {"seq": 1, "node": 1}, _schema("loser", 1, 2, '"float"')[1]))


def encoded(records):
    return [tuple(each and json.dumps(each, separators=(",", ":")).encode() for each in pair) for pair in records]


def fill(cluster, topic, records=(), configs=(("cleanup.policy", "compact"),), partitions=1):
    """Create a topic and produce the records."""
    with cluster.client() as client:
        create_topic(client, topic, partitions, 1, configs)
        cluster.wait_topic(topic, partitions)
        with contextlib.closing(Producer(client, client.clock, ProducerSettings())) as producer:
            now = client.clock.wall_ms()
            producer.send((topic, 0), [Batch.of([(now, key, value, ())]) for key, value in encoded(records)])
            producer.flush()
