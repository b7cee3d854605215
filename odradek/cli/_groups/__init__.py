"""``odradek groups``: consumer groups, share groups and their offsets."""
