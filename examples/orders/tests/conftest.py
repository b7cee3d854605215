import uuid

import pytest

from orders.topics import Topics


@pytest.fixture
def topics(kafka):
    """New topics on the broker that Odradek's `kafka` fixture starts for the session."""
    topics = Topics(kafka.bootstrap_servers, f"orders-{uuid.uuid4().hex}")
    topics.create()
    return topics
