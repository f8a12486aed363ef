"""Explains why an action or its undo failed."""

import logging

from django.core.exceptions import PermissionDenied
from django.db import InterfaceError, OperationalError

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import NotProvidedError, StateConflictError

logger = logging.getLogger(__name__)


def failure_message(error: Exception) -> str:
    """Return a message for the rule's history. A database outage is raised again, so that the task is retried."""
    if isinstance(error, OperationalError | InterfaceError):
        raise error
    if isinstance(error, InvalidInputError | StateConflictError | NotProvidedError | PermissionDenied):
        return str(error)[:400]
    logger.error("an automation rule raised an error", exc_info=error)
    return f"Internal error ({type(error).__name__}); see the worker log."
