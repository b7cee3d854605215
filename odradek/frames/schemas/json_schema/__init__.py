"""Validates and decodes JSON payloads, by whole columns and row by row."""
