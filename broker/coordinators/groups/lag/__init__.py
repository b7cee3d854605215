"""Measures how far groups are behind, and shows it in `/metrics`."""
