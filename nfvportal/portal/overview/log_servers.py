"""The page of log servers."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render

from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.section import object_url
from nfvportal.portal.notices.models import LogServer


@role_required(Role.ADMIN)
def log_servers(request: HttpRequest) -> HttpResponse:
    """Show the servers, and whether the portal reaches the one for syslog."""
    servers = [(row, object_url("log_servers", row.pk)) for row in LogServer.objects.all()]
    return render(
        request, "notices/log_servers.html", {"servers": servers, "add_url": object_url("log_servers")}
    )
