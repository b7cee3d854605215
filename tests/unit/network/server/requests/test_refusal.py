from __future__ import annotations

import pytest

from odradek.network.protocol.header import RequestHeader
from odradek.network.server.requests.refusal import unserved


@pytest.mark.parametrize(
    ("version", "served", "cure"),
    [
        (2, (3, 11), " (supported versions: 3 to 11): the client is too old, update it"),
        (
            12,
            (3, 11),
            " (supported versions: 3 to 11): the client is newer than this broker "
            "and did not negotiate versions with ApiVersions",
        ),
        (0, None, ": this broker does not implement the API"),
    ],
)
def test_what_is_not_served_and_what_to_do(version: int, served: tuple[int, int] | None, cure: str) -> None:
    header = RequestHeader(0, version, 1, "old-tool")
    begun = f"closed, because the request Produce (API key 0) version {version} of client 'old-tool' is not supported"
    assert unserved(header, served) == begun + cure
