"""The list of chains."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from apps.chains.views.devices import setup_state
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.demo.demo import is_demo


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """List chains, state first."""
    return render(request, "chains/index.html", {**setup_state(), "is_demo": is_demo()})
