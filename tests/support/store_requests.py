"""Requests to a store that may fail."""

from contextlib import suppress

from nfvportal.sdk import StoreError


def succeeds(request, *arguments):
    """Return whether a request to a store raises no error."""
    with suppress(StoreError):
        request(*arguments)
        return True
    return False
