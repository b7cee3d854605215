"""Describes clusters and runs as inventories, whose comparison is the plan and the result of a restore or move."""
