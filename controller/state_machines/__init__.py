"""The state machines of partitions and replicas, which execute the tables of `controller/states.py`."""
