"""The list of NF types."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from nfvportal.portal.accounts.access import Role, role_required


@role_required(Role.VIEWER)
def catalogue(request: HttpRequest) -> HttpResponse:
    """Show the types of network functions and what each does to packets."""
    return render(request, "chains/catalogue.html")
