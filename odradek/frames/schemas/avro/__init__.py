"""Decodes Avro payloads, by whole columns and row by row, and resolves their schemas."""
