"""Tells a setting that is wrong from one that cannot be honoured at the moment."""

from odradek.broker.config.keys.definition import ConfigError


class UnavailableError(ConfigError):
    """A setting names a port, server or disk that cannot be used now, but may be later."""
