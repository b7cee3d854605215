"""The campaign with tiered storage."""
