"""The threads on the sockets: acceptors take connections, and processors read requests and write responses."""
