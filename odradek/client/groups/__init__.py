"""Consumer and share groups as a client sees them: their members, offsets and lag."""
