"""The group, transaction and share coordinators, and the internal topics in which they keep their state."""
