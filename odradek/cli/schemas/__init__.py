"""``odradek schemas``, and how any command finds a schema registry and reads schema files."""
