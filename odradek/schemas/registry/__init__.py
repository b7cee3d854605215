"""The client of any schema registry with Confluent's REST API. Odradek's own server is `odradek.registry`."""
