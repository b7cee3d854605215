"""The API versions that a cluster serves without the `kafka4` feature, for tests that compare with Apache Kafka 3.9."""

from odradek.broker.assembly.handlers import import_handlers
from odradek.broker.requests.registry import HANDLERS
from odradek.network.protocol.api import API, ApiKey


def versions_without_kafka4(key):
    """Empty for an API that only Kafka 4 has."""
    if key >= ApiKey.DESCRIBE_TOPIC_PARTITIONS:
        return range(0)
    import_handlers()
    first_new = HANDLERS[key].kafka4_from if key in HANDLERS else None
    return range(API[key].min_version, API[key].max_version + 1 if first_new is None else first_new)
