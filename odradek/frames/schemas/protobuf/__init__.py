"""Decodes Protobuf payloads, by whole columns and row by row."""
