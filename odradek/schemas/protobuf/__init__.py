"""Protobuf schemas, and payloads to and from their JSON form."""
