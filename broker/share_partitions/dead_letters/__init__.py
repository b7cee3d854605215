"""Records that a share group has given up on go to its dead-letter topic (KIP-1191)."""
