"""Answers to probes, and metrics of HTTP requests."""

import time
from collections.abc import Callable

from django.http import HttpRequest, HttpResponse
from prometheus_client import Counter, Histogram

from nfvportal.portal.runtime.health import views

REQUESTS = Counter("nfvportal_http_requests", "HTTP requests", ["method", "view", "status"])
LATENCY = Histogram("nfvportal_http_request_seconds", "HTTP request duration", ["view"])
METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})


PROBES = {"/livez": views.livez, "/readyz": views.readyz}


class ProbeMiddleware:
    """Answers load balancers and supervisors by whatever name they call us, without TLS, and before all else."""

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self._get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Answer a probe, or pass the request on."""
        return PROBES.get(request.path, self._get_response)(request)


class MetricsMiddleware:
    """Counts and times requests by view, so that a scanner's random addresses do not become metrics."""

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self._get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Answer and count."""
        started_s = time.perf_counter()
        response = self._get_response(request)
        match = request.resolver_match
        view = match.view_name or match._func_path if match else "none"
        method = request.method if request.method in METHODS else "other"
        REQUESTS.labels(method, view, response.status_code).inc()
        LATENCY.labels(view).observe(time.perf_counter() - started_s)
        return response
