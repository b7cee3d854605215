"""Checks of stored segments against their checksums and indexes, for the start, the scrub and the tools alike."""
