"""`/admin/restored`, which Kafka does not have: an operator's word that ZooKeeper has gone back to a backup.

Its content means nothing. Every partition state that was written before the mark is from the backup.
"""

from __future__ import annotations

from odradek.controller.zk.ops import Check, Code, Create, Multi, SetData
from odradek.controller.zk.session import ZkError
from odradek.controller.zk.znodes import paths
from odradek.controller.zk.znodes.access import ZnodeAccess

RESTORE_MARK = "/admin/restored"


def try_mark(zk: ZnodeAccess) -> bool:
    """Write the mark, unless a broker or a controller is registered. Raises `ZkError`.

    The write fails if a controller is elected meanwhile, so every controller that follows reads the mark.
    """
    zk.sync()
    epoch, mark, controller = zk.read_all([paths.CONTROLLER_EPOCH, RESTORE_MARK, paths.CONTROLLER])
    if epoch is None:
        raise ZkError(Code.NO_NODE, paths.CONTROLLER_EPOCH)
    if controller is not None or zk.children(paths.BROKER_IDS, watch=False):
        return False
    write = Create(RESTORE_MARK) if mark is None else SetData(RESTORE_MARK, None)
    [response] = zk.session.submit([Multi((Check(paths.CONTROLLER_EPOCH, epoch[1].version), write))])
    if response.code not in (Code.OK, Code.BAD_VERSION, Code.NODE_EXISTS):
        raise ZkError(response.code, RESTORE_MARK)
    return response.ok
