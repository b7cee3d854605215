"""The layouts of the entries of the two sparse indexes."""

from struct import Struct
from typing import Final

OFFSET_ENTRY: Final = Struct(">ii")
"""The offset relative to the segment's, and the position."""
TIME_ENTRY: Final = Struct(">qi")
"""The timestamp, and the relative offset."""
