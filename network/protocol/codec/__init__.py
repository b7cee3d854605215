"""Compiles each version of a message to functions that encode and decode it, as objects or as flat rows."""
