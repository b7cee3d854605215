"""`/admin/store_tokens`, which Kafka does not have: the latest tokens that this cluster has put in its tiered store."""

from __future__ import annotations

from typing import Final

from odradek.controller.zk.znodes.access import ZnodeAccess

_STORE_TOKENS: Final = "/admin/store_tokens"
_KEPT: Final = 256
"""Only the store's present token is ever looked up, and it is older than the last only by writes that have failed."""


def add_store_token(zk: ZnodeAccess, token: str) -> bool:
    """Records a token before it is written to the store, and returns True. Raises `ZkError`."""

    def added(data: bytes | None) -> bytes:
        return b" ".join([*(data or b"").split()[1 - _KEPT :], token.encode()])

    zk.create_recursive(_STORE_TOKENS, fail_if_exists=False)
    zk.update(_STORE_TOKENS, added)
    return True


def has_store_token(zk: ZnodeAccess, token: str) -> bool:
    """Whether a broker of this cluster has recorded the token. Raises `ZkError`."""
    zk.sync()
    found = zk.read(_STORE_TOKENS)
    return found is not None and token.encode() in (found[0] or b"").split()
