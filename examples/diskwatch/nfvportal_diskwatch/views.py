"""The page ``/diskwatch/``."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.urls import path

from nfvportal.portal.accounts.access import Role, role_required
from nfvportal_diskwatch.models import Disk


@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """List the watched disks."""
    disks = Disk.objects.select_related("device").order_by("device__name", "path")
    return render(request, "diskwatch/index.html", {"disks": disks})


urlpatterns = [path("", index, name="diskwatch")]
