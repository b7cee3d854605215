"""Compiles each version of a message to one function that encodes it and one that decodes it."""
