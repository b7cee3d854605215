"""One atomic change of a consumer group."""

from __future__ import annotations

from odradek.broker.coordinators.groups.assignment.update import GroupUpdate
from odradek.broker.coordinators.groups.consumer.changes import Change, SetEpoch
from odradek.broker.coordinators.groups.consumer.group import ConsumerGroup
from odradek.broker.coordinators.groups.records import keys
from odradek.broker.coordinators.groups.records.writer import Entry


class Update(GroupUpdate[ConsumerGroup]):
    """Its batch also deletes the record of the classic group that the group was."""

    def _same_epoch(self) -> Change:
        return SetEpoch(self.group.epoch)

    def _entries(self) -> list[Entry]:
        entries = super()._entries()
        if self.group.classic_record_stands:
            entries.insert(0, (keys.classic_group(self.group.group_id), None))
        return entries

    def _on_stored(self) -> None:
        super()._on_stored()
        self.group.classic_record_stands = False
