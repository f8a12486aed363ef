"""What the client raises."""


class PortalError(Exception):
    """A request failed. ``status`` is the HTTP status, or 0; ``field`` is the rejected input, if any."""

    def __init__(self, message: str, status: int = 0, field: str = "") -> None:
        super().__init__(message)
        self.status, self.field = status, field


class InvalidRequestError(PortalError):
    """An input is missing, unknown or outside its limits."""


class PermissionDeniedError(PortalError):
    """The token is not valid, is read-only, or its user lacks the role."""


class NotFoundError(PortalError):
    """There is no such event type, query, action or run, or its app is disabled."""


class ConflictError(PortalError):
    """The current state does not allow the action or its undo."""


class UnreachableError(PortalError):
    """The portal did not respond. An action may have run: repeat it with the same idempotency key."""


class JobFailedError(PortalError):
    """The job that an action started failed or was cancelled."""
