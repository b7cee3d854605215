"""The commands that copy whole topics with their offsets: `odradek backup` and `odradek migrate`."""
