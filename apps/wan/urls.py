"""URLs of the WAN pages."""

from django.urls import path

from apps.wan import routing_views, views

urlpatterns = [
    path("", views.index, name="wan"),
    path("sites/add/", views.site_add, name="wan-site-add"),
    path("report/", views.report, name="wan-report-page"),
    path("hosts/<str:name>/", views.host_settings_page, name="wan-host-settings"),
    path("gateways/<str:name>/", views.gateways, name="wan-gateways"),
    path("gateways/<str:name>/change/", views.gateways_change, name="wan-gateways-change"),
    path("gateways/<str:name>/routing/", routing_views.routing, name="wan-routing"),
    path("gateways/<str:name>/routing/change/", routing_views.routing_change, name="wan-routing-change"),
    path("pairs/", views.pair_list, name="wan-pairs"),
    path("pairs/<slug:name>/", views.pair, name="wan-pair"),
    path("pairs/<slug:name>/troubleshoot/", views.troubleshoot, name="wan-troubleshoot"),
]
