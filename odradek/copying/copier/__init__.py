"""Copies committed records to the same offsets, between clusters and backups."""
