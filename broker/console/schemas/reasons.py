"""The reasons for undecoded data that a caller has to tell from others."""


class UnknownSchema(str):
    """The registry has answered that it has no schema with the data's id."""

    __slots__ = ()
