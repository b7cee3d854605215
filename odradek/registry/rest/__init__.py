"""The registry's HTTP side: its routes, its requests, and the forwarding of writes to the writing instance."""
