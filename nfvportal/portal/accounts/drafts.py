"""Binds the portal's forms so that no input is lost, whether to another user's edit or to an expired session.

A form carries a signed token with its user and the values that they saw. A submission that meets an expired session
waits in the new session, and fills in the form after that same user's login. It is never saved unseen.
"""

import json
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, TypeVar

from django.contrib import messages
from django.core import signing
from django.http import HttpRequest, HttpResponse, HttpResponseRedirect, QueryDict

from nfvportal.portal.accounts.sealing import seal, unseal
from nfvportal.portal.web.pages.form_layout import PageForm
from nfvportal.portal.web.pages.merging import merge_input

SEEN: Final = "_seen"
MAX_DRAFT_BYTES: Final = 1_000_000
Form = TypeVar("Form", bound=PageForm)


def page_form(request: HttpRequest, build: Callable[[QueryDict | None], Form]) -> Form:
    """Return the form of a request. After a login, that of a GET is bound too, so save only on a POST."""
    data = request.POST.copy() if request.method == "POST" else _draft_take(request)
    form, stored = build(data), {}
    for name in form.initial.keys() & form.fields.keys():
        with suppress(TypeError):
            stored[name] = json.loads(json.dumps(form.initial[name]))
    form.seen_token = signing.dumps({"user": request.user.pk, "values": stored}, salt=SEEN, compress=True)
    if data is not None and SEEN in data:
        if token := _token(data):
            merge_input(form, data, token["values"], stored)
        else:
            form.add_error(None, "This page is too old to detect other users' edits. Check all values.")
    return form


def _token(data: QueryDict) -> dict[str, Any]:
    try:
        return dict(signing.loads(data.get(SEEN, ""), salt=SEEN))
    except signing.BadSignature:
        return {}


def _draft_take(request: HttpRequest) -> QueryDict | None:
    sealed = request.session.pop(f"draft {request.user.pk} {request.get_full_path()}", None)
    if sealed is None:
        return None
    messages.warning(request, "Your session had expired. Your input is restored, but not saved yet.")
    return QueryDict(unseal(sealed), mutable=True)


class DraftMiddleware:
    """Keeps a form that was turned away for lack of a login, or because a new login has changed the CSRF token."""

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self._get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Answer the request."""
        response = self._get_response(request)
        if (
            response.status_code in (302, 403)
            and request.content_type == "application/x-www-form-urlencoded"
            and not request.path.startswith("/api/")
            and (token := _token(request.POST))
            and not (request.user.is_authenticated and hasattr(request, "csrf_processing_done"))
            and len(request.body) <= MAX_DRAFT_BYTES
        ):
            request.session[f"draft {token['user']} {request.get_full_path()}"] = seal(
                request.POST.urlencode()
            )
            return HttpResponseRedirect(request.get_full_path())
        return response
