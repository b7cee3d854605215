"""CSV and Parquet files, which ``odradek produce`` reads and ``odradek consume`` writes."""

from importlib.util import find_spec

from odradek.client.errors import MissingPrerequisiteError
from odradek.platform import needs_extra


def require_arrow(feature: str) -> None:
    """Raise CommandError unless the packages of `odradek.frames` are installed."""
    if not (find_spec("pyarrow") and find_spec("numpy")):
        raise MissingPrerequisiteError(needs_extra(feature, "frames"))
