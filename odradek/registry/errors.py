"""The error codes of the REST API. The HTTP status is a code's first three digits."""

from __future__ import annotations

from enum import IntEnum


class Code(IntEnum):
    BAD_REQUEST = 400
    UNAUTHORIZED = 401
    NO_ROUTE = 404
    METHOD_NOT_ALLOWED = 405
    REQUEST_TIMEOUT = 408
    BODY_TOO_LARGE = 413
    UNSUPPORTED_MEDIA_TYPE = 415
    MISDIRECTED = 421
    TOO_MANY_REQUESTS = 429
    INTERNAL = 500
    NOT_READY = 503
    FORBIDDEN = 40301
    SUBJECT_NOT_FOUND = 40401
    VERSION_NOT_FOUND = 40402
    SCHEMA_NOT_FOUND = 40403
    SUBJECT_SOFT_DELETED = 40404
    SUBJECT_NOT_SOFT_DELETED = 40405
    VERSION_SOFT_DELETED = 40406
    VERSION_NOT_SOFT_DELETED = 40407
    NO_SUBJECT_CONFIG = 40408
    NO_SUBJECT_MODE = 40409
    INCOMPATIBLE = 40901
    INVALID_SCHEMA = 42201
    INVALID_VERSION = 42202
    INVALID_LEVEL = 42203
    INVALID_MODE = 42204
    NOT_PERMITTED = 42205
    REFERENCED = 42206
    ID_MISMATCH = 42207
    INVALID_SUBJECT = 42208
    SCHEMA_TOO_LARGE = 42209
    STORE = 50001
    TIMEOUT = 50002
    FORWARDING = 50003


class RestError(Exception):
    """An error response."""

    def __init__(self, code: Code, message: str, *, may_be_stale: bool = False) -> None:
        super().__init__(message)
        self.code = code
        self.status = int(str(code.value)[:3])
        self.may_be_stale = may_be_stale or self.status == 404
        """Whether records that this instance has not read yet could change the response."""
