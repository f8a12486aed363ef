"""Answers for load balancers, orchestrators and Prometheus, and for people when there is no other answer."""

import sys
from typing import Any

from django.contrib.auth.models import AnonymousUser
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.template.loader import render_to_string
from django.views.decorators.http import require_safe
from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, generate_latest

from nfvportal.portal.accounts.access import Role, has_role
from nfvportal.portal.accounts.services import user_for_token
from nfvportal.portal.runtime.health.metrics import network_metrics
from nfvportal.portal.runtime.health.selectors import readiness
from nfvportal.portal.runtime.health.shared_metrics import SharedCollector, metrics_push
from nfvportal.portal.web.rest.outages import full_disk_words, trouble_words


@require_safe
def livez(request: HttpRequest) -> HttpResponse:
    """Answer as long as the process can; asks nobody else."""
    return JsonResponse({"status": "ok"})


@require_safe
def readyz(request: HttpRequest) -> HttpResponse:
    """Answer 200 when requests can be served, 503 with the part that is missing otherwise."""
    parts = readiness()
    is_ready = all(words == "ok" for words in parts.values())
    return JsonResponse(
        {"status": "ok" if is_ready else "not ready", "parts": parts}, status=200 if is_ready else 503
    )


def room(request: HttpRequest) -> dict[str, Any]:
    """Return ``full_disk``, what every page says when a disk is full."""
    del request
    return {"full_disk": full_disk_words}


def failed(request: HttpRequest) -> HttpResponse:
    """Say on a page why it could not be made; needs neither database nor session."""
    words = trouble_words(sys.exc_info()[1])
    return HttpResponse(render_to_string("500.html", {"words": words}), status=503 if words else 500)


@require_safe
def metrics(request: HttpRequest) -> HttpResponse:
    """Return metrics of all processes and of the network as Prometheus text; for viewers, by session or token."""
    scheme, _, raw = request.headers.get("Authorization", "").partition(" ")
    token_user = user_for_token(raw.strip()) if scheme.lower() == "bearer" else None
    if not has_role(token_user or request.user or AnonymousUser(), Role.VIEWER):
        return HttpResponse(
            "a session or bearer token with the role viewer is required\n",
            status=401,
            content_type="text/plain",
        )
    metrics_push()
    collectors = CollectorRegistry()
    collectors.register(SharedCollector())
    return HttpResponse([generate_latest(collectors), *network_metrics()], content_type=CONTENT_TYPE_LATEST)
