"""URLs of the WAN pages."""

from django.urls import path

from apps.wan import lan_views, routing_views, views

urlpatterns = [
    path("", views.index, name="wan"),
    path("sites/add/", views.site_add, name="wan-site-add"),
    path("report/", views.report, name="wan-report-page"),
    path("hosts/<str:name>/", views.host_settings_page, name="wan-host-settings"),
    path("gateways/<str:name>/", views.gateways, name="wan-gateways"),
    path("gateways/<str:name>/change/", views.gateways_change, name="wan-gateways-change"),
    path("gateways/<str:name>/routing/", routing_views.routing, name="wan-routing"),
    path("gateways/<str:name>/routing/change/", routing_views.routing_change, name="wan-routing-change"),
    path("gateways/<str:name>/headquarters/add/", lan_views.backup_add, name="wan-backup-add"),
    path("gateways/<str:name>/headquarters/<int:pk>/", lan_views.headquarters, name="wan-headquarters"),
    path("gateways/<str:name>/policies/add/", lan_views.zone_policy, name="wan-zone-policy-add"),
    path("gateways/<str:name>/policies/<int:pk>/", lan_views.zone_policy, name="wan-zone-policy"),
    path("gateways/<str:name>/settings/<slug:part>/", lan_views.lan_settings, name="wan-lan-settings"),
    path("gateways/<str:name>/<slug:kind>/add/", lan_views.lan_row, name="wan-lan-add"),
    path("gateways/<str:name>/<slug:kind>/<int:pk>/", lan_views.lan_row, name="wan-lan-row"),
    path("pairs/", views.pair_list, name="wan-pairs"),
    path("pairs/<slug:name>/", views.pair, name="wan-pair"),
    path("pairs/<slug:name>/troubleshoot/", views.troubleshoot, name="wan-troubleshoot"),
]
