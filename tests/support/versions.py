"""Tests take their API versions from the table of APIs, so that a new version cannot escape them."""

from odradek.broker.api import import_handlers
from odradek.broker.requests.registry import HANDLERS
from odradek.network.protocol.api import API, ApiKey


def versions_of(message, first=0):
    """Return the versions of a message's API, from `first` to the newest."""
    spec = API[message.API_KEY]
    return range(max(first, spec.min_version), spec.max_version + 1)


def versions_without_kafka4(key):
    """Return the versions to compare with Apache Kafka 3.9. An API that only Kafka 4 has gives none."""
    if key >= ApiKey.DESCRIBE_TOPIC_PARTITIONS:
        return range(0)
    import_handlers()
    first_new = HANDLERS[key].kafka4_from if key in HANDLERS else None
    return range(API[key].min_version, API[key].max_version + 1 if first_new is None else first_new)
