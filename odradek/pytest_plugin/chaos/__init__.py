"""`pytest --kafka-chaos`, in pytest's process. The brokers' part is `odradek.dev.faults`."""
