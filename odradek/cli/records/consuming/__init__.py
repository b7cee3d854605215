"""The consumer behind ``odradek consume`` and ``odradek copy``."""
