"""SCRAM credentials as a client sends them: the password itself never leaves its process."""

from __future__ import annotations

from odradek.network.protocol.messages.alter_user_scram_credentials import ScramCredentialUpsertion
from odradek.network.sasl.nonces import new_salt
from odradek.network.sasl.scram_credential import MECHANISMS, MIN_ITERATIONS, salted_password


def new_password(
    user: str, mechanism: str, password: str, iterations: int = MIN_ITERATIONS
) -> ScramCredentialUpsertion:
    """What gives the user a password: its salted form only."""
    scram, salt = MECHANISMS[mechanism], new_salt()
    return ScramCredentialUpsertion(
        name=user,
        mechanism=scram.code,
        iterations=iterations,
        salt=salt,
        salted_password=salted_password(scram, password, salt, iterations),
    )
