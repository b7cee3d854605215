"""The broker: its configuration, request handlers, replication and coordinators. `server/` starts and stops it."""
