"""Tiered storage in a broker. Only a broker with `remote.log.storage.system.enable` imports it."""
