"""One handler for each API of Kafka's protocol."""
