"""How a command finds its cluster, logs in, and checks that the brokers and topics it names exist."""
