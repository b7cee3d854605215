import pytest

from orders.topics import Topics


@pytest.fixture
def topics(kafka):
    """The topics of orders/topics.yaml, on the broker that Odradek's `kafka` fixture starts for the session."""
    yield Topics(kafka.bootstrap_servers)
    kafka.reset()  # This removes the records and the groups, and applies the file again.
