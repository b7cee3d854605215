"""Typed Arrow columns from and to the values of a schema registry: Avro, Protobuf and JSON Schema."""
