"""The event log's page."""

from typing import Any

from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from rest_framework.request import Request

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role, role_required, within_sites
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.event_log import EventForm, event_log, event_rows
from nfvportal.portal.web.rest.pagination import KeysetPagination


class EventPages(KeysetPagination):
    """Pages by the time of the event, so that one reported late appears where it belongs."""

    default_size = 100
    keyset = ("-at", "-id")


@role_required(Role.VIEWER, by_site=True)
def events(request: HttpRequest) -> HttpResponse:
    """Show events, newest first. As over REST, a site-restricted user sees those of the devices at their sites."""
    sites = within_sites(Site.objects.all(), request.user, "pk")
    devices = within_sites(Device.objects.only("name"), request.user, "site")
    form = EventForm(request.GET)
    form.offer(sites, devices)
    context: dict[str, Any] = {
        "form": form,
        "is_filtered": any(request.GET.get(name) for name in form.fields),
        "site_names": sites.values_list("name", flat=True),
        "device_names": devices.values_list("name", flat=True),
    }
    if form.is_valid():
        pages = EventPages()
        visible = within_sites(event_log(**form.cleaned_data), request.user, device="device_id")
        try:
            rows = pages.paginate_queryset(visible, Request(request))
        except InvalidInputError:  # a mistyped cursor
            return redirect("events")
        context |= {"events": event_rows(rows), "next_url": pages.get_paginated_response([]).data["next"]}
    return render(request, "overview/events.html", context)
