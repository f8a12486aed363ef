"""The page of joint placements."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from nfvportal.portal.accounts.access import Role, role_required


@role_required(Role.VIEWER)
def placement(request: HttpRequest) -> HttpResponse:
    """Show where all chains would run together."""
    return render(request, "chains/placement.html")
