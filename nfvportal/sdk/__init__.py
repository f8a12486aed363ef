"""The public Python interface for scripts and network functions. It needs only the standard library."""

from nfvportal.sdk.client import Client, EventStream
from nfvportal.sdk.errors import (
    ConflictError,
    InvalidRequestError,
    JobFailedError,
    NotFoundError,
    PermissionDeniedError,
    PortalError,
    UnreachableError,
)
from nfvportal.sdk.results import ActionRun, Event

__all__ = [
    "ActionRun",
    "Client",
    "ConflictError",
    "Event",
    "EventStream",
    "InvalidRequestError",
    "JobFailedError",
    "NotFoundError",
    "PermissionDeniedError",
    "PortalError",
    "UnreachableError",
]
