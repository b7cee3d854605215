"""The login of a client that has no `sasl.jaas.config`."""

from __future__ import annotations

from collections.abc import Mapping

from odradek.network.client.mechanisms import LOGIN_MODULES
from odradek.network.sasl.jaas import JaasError
from odradek.network.sasl.java_options import JaasFile

JAAS_CONFIG = "sasl.jaas.config"
DEFAULT_MECHANISM = "GSSAPI"
_CONTEXT = "KafkaClient"


def login_of_file(mechanism: str, environment: Mapping[str, str]) -> tuple[str, Mapping[str, str]]:
    """What to call the context of clients in the JAAS file, and the options of the mechanism's module in it."""
    try:
        where, modules = JaasFile(environment).need(_CONTEXT)
    except JaasError as error:
        raise ValueError(f"{JAAS_CONFIG} is not set and no other SASL credentials were found: {error}") from None
    wanted = LOGIN_MODULES.get(mechanism)
    for module in modules:
        if module.name == wanted:
            return where, module.options
    raise ValueError(f"{where} has no login module for {mechanism}" + (f": {wanted}" if wanted else ""))
