"""REST addresses of ``wan``."""

from django.urls import path
from rest_framework.routers import SimpleRouter

from apps.wan.diagnostics.portal.api import GatewayTroubleshootView, TroubleshootView
from apps.wan.direct.portal.api import DirectTunnelViewSet
from apps.wan.dynamic_dns.portal.api import DynamicDnsViewSet
from apps.wan.history.portal import api as history
from apps.wan.internet.portal.api import WanSettingsViewSet
from apps.wan.ipsec.portal.api import IpsecPeerViewSet
from apps.wan.lan.portal import api as lan
from apps.wan.pairs.portal import api as views
from apps.wan.remote.portal import api as remote
from apps.wan.routing.portal import api as routing
from apps.wan.uplinks.portal.api import UplinkStatusViewSet, UplinkViewSet

router = SimpleRouter()
router.register("uplinks", UplinkViewSet, basename="uplink")
router.register("uplink-status", UplinkStatusViewSet, basename="uplink-status")
router.register("wan-settings", WanSettingsViewSet, basename="wan-settings")
router.register("site-pairs", views.SitePairViewSet, basename="site-pair")
router.register("links", views.WanLinkViewSet, basename="wan-link")
router.register("virtual-subnets", views.VirtualSubnetViewSet, basename="virtual-subnet")
router.register("map-epochs", views.MapEpochViewSet, basename="map-epoch")
router.register("failovers", views.FailoverViewSet, basename="failover")
router.register("standbys", views.StandbyViewSet, basename="standby")
router.register("gateway-routing", routing.GatewayRoutingViewSet, basename="gateway-routing")
router.register("direct-tunnels", DirectTunnelViewSet, basename="direct-tunnel")
router.register("bgp-neighbours", routing.BgpNeighbourViewSet, basename="bgp-neighbour")
router.register("ipsec-peers", IpsecPeerViewSet, basename="ipsec-peer")
router.register("networks", lan.LanNetworkViewSet, basename="lan-network")
router.register("dhcp-reservations", lan.DhcpReservationViewSet, basename="dhcp-reservation")
router.register("port-forwards", lan.PortForwardViewSet, basename="port-forward")
router.register("public-addresses", lan.PublicAddressViewSet, basename="public-address")
router.register("static-routes", routing.StaticRouteViewSet, basename="static-route")
router.register("zone-policies", lan.ZonePolicyViewSet, basename="zone-policy")
router.register("lan-settings", lan.LanSettingsViewSet, basename="lan-settings")
router.register("remote-access", remote.RemoteAccessViewSet, basename="remote-access")
router.register("remote-devices", remote.RemoteDeviceViewSet, basename="remote-device")
router.register("people-groups", remote.PeopleGroupViewSet, basename="people-group")
router.register("dynamic-dns", DynamicDnsViewSet, basename="dynamic-dns")
router.register("lan-hosts", history.LanHostViewSet, basename="lan-host")
router.register("firewall-log", history.FirewallLogViewSet, basename="firewall-log")
router.register("tool-runs", history.ToolRunViewSet, basename="tool-run")
router.register("failover-tests", views.FailoverTestViewSet, basename="failover-test")
urlpatterns = [
    *router.urls,
    path("branches/", views.BranchesView.as_view(), name="wan-branches"),
    path("branches/import/", views.BranchImportView.as_view(), name="wan-branches-import"),
    path("site-pairs/<int:pk>/troubleshoot/", TroubleshootView.as_view(), name="wan-troubleshoot-api"),
    path("gateways/<str:name>/troubleshoot/", GatewayTroubleshootView.as_view(), name="wan-gateway-checks"),
    path("lan-status/", lan.LanStatusView.as_view(), name="wan-lan-status"),
    path("map/", views.MapView.as_view(), name="wan-map"),
    path("host-settings/", views.HostSettingsView.as_view(), name="wan-host-settings-files"),
    path("samples/", views.SampleView.as_view(), name="wan-samples"),
    path("report/", views.ReportView.as_view(), name="wan-report"),
    path("report/export/", views.ReportExportView.as_view(), name="wan-report-export"),
    path("charts/<slug:name>/", views.ChartView.as_view(), name="wan-chart"),
]
