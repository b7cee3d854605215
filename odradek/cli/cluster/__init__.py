"""The commands that concern a cluster as a whole: its health, features and API versions, and rolling restarts."""
