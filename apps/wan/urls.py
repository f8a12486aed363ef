"""URLs of the WAN pages."""

from django.urls import path

from apps.wan.diagnostics.portal import views as tools
from apps.wan.dynamic_dns.portal import views as dynamic_dns
from apps.wan.gateway.portal import form_pages as lan
from apps.wan.gateway.portal import moved
from apps.wan.history.portal import report_views as report
from apps.wan.ipsec.portal import views as ipsec
from apps.wan.lan.portal import host_views as lan_hosts
from apps.wan.pairs.portal import views as pairs
from apps.wan.remote.portal import views as remote
from apps.wan.standby.portal import views as standby

urlpatterns = [
    path("", pairs.pair_list, name="wan"),
    path("sites/add/", pairs.site_add, name="wan-site-add"),
    path("report/", report.report, name="wan-report-page"),
    path("hosts/<str:name>/", pairs.host_settings_page, name="wan-host-settings"),
    path("ipsec-peers/<int:pk>/", ipsec.peer, name="wan-ipsec-peer"),
    path("lan-hosts/", lan_hosts.host_list, name="wan-lan-hosts"),
    path("lan-hosts/<int:pk>/", lan_hosts.host, name="wan-lan-host"),
    path("lan-hosts/<int:pk>/block/", lan_hosts.host_block, name="wan-lan-host-block"),
    path("lan-hosts/<int:pk>/unblock/", lan_hosts.host_unblock, name="wan-lan-host-unblock"),
    path("tool-runs/<int:pk>/bandwidth/", tools.bandwidth, name="wan-tool-bandwidth"),
    path("gateways/<str:name>/tools/", tools.tools, name="wan-tools"),
    path(
        "gateways/<str:name>/",
        moved.gateway,
        {"tab": "devices", "anchor": "high-availability"},
        name="wan-gateways",
    ),
    path("gateways/<str:name>/change/", standby.standby_change, name="wan-gateways-change"),
    path(
        "gateways/<str:name>/routing/", moved.gateway, {"tab": "lan", "anchor": "routing"}, name="wan-routing"
    ),
    path("gateways/<str:name>/headquarters/add/", lan.backup_add, name="wan-backup-add"),
    path("gateways/<str:name>/headquarters/<int:pk>/", lan.headquarters, name="wan-headquarters"),
    path("gateways/<str:name>/set-up/", lan.set_up, name="wan-set-up"),
    path("gateways/<str:name>/wan-settings/", lan.wan_settings, name="wan-wan-settings-form"),
    path("gateways/<str:name>/connect/", lan.connect, {"is_headquarters": False}, name="wan-connect"),
    path(
        "gateways/<str:name>/branches/add/", lan.connect, {"is_headquarters": True}, name="wan-connect-branch"
    ),
    path("gateways/<str:name>/tunnels/add/", lan.tunnels_add, name="wan-tunnels-add"),
    path("gateways/<str:name>/links/<int:pk>/", lan.private_line, name="wan-private-line"),
    path("gateways/<str:name>/uplinks/add/", lan.uplink, name="wan-uplink-add"),
    path("gateways/<str:name>/uplinks/<int:pk>/", lan.uplink, name="wan-uplink"),
    path("gateways/<str:name>/dynamic-dns/", dynamic_dns.settings_page, name="wan-dynamic-dns"),
    path("gateways/<str:name>/remote-access/", remote.settings_page, name="wan-remote-access"),
    path("gateways/<str:name>/remote-access/key/", remote.key_page, name="wan-remote-key"),
    path("gateways/<str:name>/remote-access/devices/", remote.site_devices, name="wan-remote-devices"),
    path(
        "gateways/<str:name>/remote-access/devices/add/", remote.device_add_page, name="wan-remote-device-add"
    ),
    path("my-devices/", remote.own_devices, name="wan-own-devices"),
    path("vpn-devices/<int:pk>/", remote.device_page, name="wan-remote-device"),
    path("gateways/<str:name>/policies/add/", lan.zone_policy, name="wan-zone-policy-add"),
    path("gateways/<str:name>/policies/<int:pk>/", lan.zone_policy, name="wan-zone-policy"),
    path("gateways/<str:name>/settings/<slug:part>/", lan.lan_settings, name="wan-lan-settings"),
    path("gateways/<str:name>/<slug:kind>/add/", lan.lan_row, name="wan-lan-add"),
    path("gateways/<str:name>/<slug:kind>/<int:pk>/", lan.lan_row, name="wan-lan-row"),
    path("pairs/", pairs.pair_list, name="wan-pairs"),
    path("pairs/<slug:name>/", moved.pair, {"tab": "summary"}, name="wan-pair"),
    path("pairs/<slug:name>/troubleshoot/", moved.pair, {"tab": "tools"}, name="wan-troubleshoot"),
]
