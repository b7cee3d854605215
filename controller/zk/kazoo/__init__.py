"""The ZooKeeper session of `controller/zk/session.py`, built on the library kazoo."""
