"""Where replicas are and where they should go: balanced plans that respect racks, machines and free space."""
