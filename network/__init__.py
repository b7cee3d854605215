"""Kafka's wire protocol, the socket server and the client that speak it, and their TLS, SASL and OAuth."""
