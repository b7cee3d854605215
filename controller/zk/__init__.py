"""ZooKeeper: the session, typed operations on Kafka's znodes (`client.py`), and an embedded server."""
