"""Compiles the hot loops of decoding and encoding, or runs them as plain Python."""
