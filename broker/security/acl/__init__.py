"""Access control lists: their store, their index and the authorizer."""
