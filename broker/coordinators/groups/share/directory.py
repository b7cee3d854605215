"""Finding, creating and storing the share groups that this broker coordinates."""

from __future__ import annotations

from odradek.broker.coordinators.groups.assignment.epoch_group import Done
from odradek.broker.coordinators.groups.group import Group
from odradek.broker.coordinators.groups.metadata_manager import GroupMetadataManager
from odradek.broker.coordinators.groups.records.writer import GroupWriter
from odradek.broker.coordinators.groups.share.changes import ShareUpdate
from odradek.broker.coordinators.groups.share.group import INITIAL_EPOCH, ShareGroup
from odradek.network.protocol.errors import ApiError, ErrorCode


class ShareDirectory:
    """Finds, creates and stores share groups.

    Thread-safe; methods that take a group or an update are called under the group's lock.
    """

    def __init__(self, owned: GroupMetadataManager, writer: GroupWriter) -> None:
        self._owned = owned
        self._writer = writer

    def all(self) -> list[ShareGroup]:
        """Every share group."""
        return [group for group in self._owned.all_groups() if isinstance(group, ShareGroup)]

    def find(self, group_id: str) -> ShareGroup | None:
        """The group if it is a share group. Raises ApiError unless this broker coordinates the id."""
        group = self._owned.find_as(group_id, ShareGroup)
        self._owned.require_status(group_id)
        return group

    def is_unused(self, group_id: str) -> bool:
        """Whether no group of any type has the id. Raises ApiError unless this broker coordinates it."""
        return self.find(group_id) is None and self._owned.find(group_id) is None

    def require(self, group_id: str, *, create: bool = False) -> ShareGroup:
        """As `find`, but raises GROUP_ID_NOT_FOUND in place of returning None."""
        self._owned.require_status(group_id)
        group: Group | None = self._owned.ensure(group_id, ShareGroup) if create else self._owned.find(group_id)
        if isinstance(group, ShareGroup):
            return group
        self._owned.require_status(group_id)
        problem = "not found" if group is None else "is not a share group"
        raise ApiError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} {problem}.")

    def write(self, update: ShareUpdate, done: Done) -> None:
        """Store an update. A new group whose first records are refused is forgotten, which frees its id."""
        update.write(self._writer, done)
        if update.group.epoch == INITIAL_EPOCH:
            self._forget(update.group)

    def delete(self, group: ShareGroup, done: Done) -> None:
        """Write the group's tombstones and only then forget it, so that a successor's records come after them."""

        def written(error: ErrorCode) -> None:
            with group.lock:
                self._forget(group)  # the write may end before this method does
                done(error)

        self._writer.write_records(group.group_id, [(key, None) for key in group.record_keys()], written)
        self._forget(group)

    def _forget(self, group: ShareGroup) -> None:
        group.die()
        self._owned.forget(group)
