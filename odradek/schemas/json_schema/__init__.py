"""JSON schemas, and the validation of payloads by them."""
