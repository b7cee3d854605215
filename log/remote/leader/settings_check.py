"""Keeps a leader from deleting by settings that are older than those that the store has seen.

Each change of the deciding settings gets a higher generation, first in ZooKeeper and then in the intent. So a ZooKeeper
that has gone back has a lower one than the store, and keeps it, whatever is changed afterwards.
"""

from __future__ import annotations

from dataclasses import replace

from odradek.log.config import LogConfig
from odradek.log.remote.intent import Contradiction, changes_of, command_for, deciding_settings
from odradek.log.remote.leader.writer import ManifestWriter


class SettingsCheck:
    """Of one leadership. `may_delete` is for any thread, the rest for the leader's task."""

    def __init__(self, writer: ManifestWriter) -> None:
        self._writer = writer
        self._generation: int | None = None  # lock-free: replaced in one step

    def reset(self) -> None:
        """Allow nothing until `settle` has succeeded again."""
        self._generation = None

    def may_delete(self, config: LogConfig) -> bool:
        """Asks ZooKeeper, but not the store."""
        needed = self._generation
        if needed is None or not self.is_current(config):
            return False
        found = self._writer.leadership.generation(0)
        if found is not None and found < needed:
            self.reset()
        return found is not None and found >= needed

    def is_current(self, config: LogConfig) -> bool:
        log = self._writer.leadership.log
        return log.env.is_config_current(log.topic_partition, log.topic_id, config)

    def settle(self, config: LogConfig) -> bool:
        """Record the settings, or the doubt about them. Returns whether the store vouches for them.

        Call it after a claim. Raises `Deposed` and `StoreError`.
        """
        writer, values = self._writer, deciding_settings(config)
        intent, generation = writer.intent, writer.leadership.generation
        if (self._generation, values, None) == (intent.generation, intent.settings, intent.doubted):
            return True
        if not self.is_current(config) or (found := generation(0)) is None:
            return False
        is_doubted = found < intent.generation or intent.doubted is not None
        if is_doubted and not (intent.is_accepted and intent.doubted == values):
            self.reset()
            if intent.doubted != values:
                writer.record(replace(intent, doubted=values, is_accepted=False))
            return False
        if is_doubted:
            intent = replace(intent, doubted=None, is_accepted=False, doubted_below=writer.manifest.end_offset)
        if is_doubted or values != intent.settings:
            number = max(found, intent.generation) + 1
            if generation(number) is None:
                return False
            writer.record(replace(intent, generation=number, settings=values))
        self._generation = writer.intent.generation
        return True

    def refuse_doubted(self) -> None:
        """Raises `Contradiction` while the settings await an operator."""
        intent, place = self._writer.intent, self._writer.remote.place
        if intent.doubted is not None:
            raise Contradiction(
                f"nothing is deleted, since ZooKeeper may have gone back ({changes_of(intent)}); check the topic's "
                f"configs, and then run {command_for('accept', place)}"
            )
