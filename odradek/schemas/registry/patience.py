"""How a registry's client behaves during an outage."""

import contextlib


class Patience:
    """Decides how long a registry's client retries during an outage, and whom it tells.

    This default suits a command: it adds nothing to the first few attempts, and reports nothing.
    """

    def limit_ms(self) -> int:
        """Return for how long a request that fails is repeated."""
        return 0

    def attempt(self, name: str) -> contextlib.AbstractContextManager[None]:
        """Wrap one attempt. `name` describes the registry without its credentials."""
        return contextlib.nullcontext()

    def before_retry(self) -> None:
        """Raise an exception if the response is no longer needed."""

    def responded(self, name: str) -> None:
        """Note a response that only a registry gives."""
