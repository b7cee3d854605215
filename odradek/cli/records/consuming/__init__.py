"""The consumer behind ``odradek consume``."""
