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
from nfvportal.sdk.store.client import Store
from nfvportal.sdk.store.contract import (
    Change,
    Entry,
    LockTimeoutError,
    StoreAccessError,
    StoreError,
    StoreUnavailableError,
    UncertainWriteError,
    VersionConflictError,
)
from nfvportal.sdk.store.locks import Lock
from nfvportal.sdk.store.view import StoreView

__all__ = [
    "ActionRun",
    "Change",
    "Client",
    "ConflictError",
    "Entry",
    "Event",
    "EventStream",
    "InvalidRequestError",
    "JobFailedError",
    "Lock",
    "LockTimeoutError",
    "NotFoundError",
    "PermissionDeniedError",
    "PortalError",
    "Store",
    "StoreAccessError",
    "StoreError",
    "StoreUnavailableError",
    "StoreView",
    "UncertainWriteError",
    "UnreachableError",
    "VersionConflictError",
]
