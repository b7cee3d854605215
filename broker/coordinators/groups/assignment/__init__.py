"""What consumer groups and share groups have in common: members with epochs, and a target assignment."""
