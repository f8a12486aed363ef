"""REST for routing between sites."""

from typing import Any, ClassVar

from django.db.models import QuerySet
from drf_spectacular.utils import OpenApiParameter, extend_schema, extend_schema_view
from rest_framework import serializers

from apps.wan.routing.portal import static_routes
from apps.wan.routing.portal.models import BgpNeighbour, GatewayRouting, StaticRoute
from apps.wan.routing.portal.services import (
    NEIGHBOUR_FIELDS,
    SETTINGS,
)
from apps.wan.routing.portal.site_routes import routing_lock
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.permissions import ViewerReadsAdminWrites
from nfvportal.portal.web.rest.strict import StrictModelSerializer, text_filter
from nfvportal.portal.web.rest.views import READ_BY_SITE, EditViewSet


class GatewayRoutingSerializer(StrictModelSerializer):
    """The settings that apply to all branches of a headquarters gateway."""

    gateway = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())

    class Meta:
        model = GatewayRouting
        fields = ("id", "gateway", *SETTINGS)


class BgpNeighbourSerializer(StrictModelSerializer):
    """A LAN router, with the last reported state of its session."""

    gateway = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())
    password = serializers.CharField(
        write_only=True, required=False, allow_blank=True, help_text="TCP MD5 password. Empty: none."
    )

    class Meta:
        model = BgpNeighbour
        fields = (
            "id",
            "gateway",
            *NEIGHBOUR_FIELDS,
            "password",
            "state",
            "message",
            "since",
            "accepted",
            "rejected",
        )
        validators = ()  # the service reports a duplicate by its field


@extend_schema_view(
    list=extend_schema(parameters=[OpenApiParameter("gateway", description="name of a gateway")])
)
class GatewayRowViewSet(EditViewSet):
    """Rows that belong to a gateway. Their services take the routing lock."""

    by_site: ClassVar[tuple[str, ...]] = READ_BY_SITE
    site_paths: ClassVar[tuple[str, ...]] = ("gateway__site",)
    permission_classes = (ViewerReadsAdminWrites,)
    filters: ClassVar[tuple[str, ...]] = ("gateway",)

    def get_queryset(self) -> QuerySet[Any]:
        """Return all rows, filtered in lists."""
        if self.action in ("update", "partial_update", "destroy") and not getattr(
            self, "swagger_fake_view", False
        ):
            routing_lock()  # before the row is locked, in the same order as a gateway's report
        rows = super().get_queryset()
        name = text_filter(self.request, "gateway") if self.action == "list" else ""
        return rows.filter(gateway__name=name) if name else rows


class GatewayRoutingViewSet(GatewayRowViewSet):
    """Branch-to-branch routing and public addresses of headquarters gateways."""

    serializer_class = GatewayRoutingSerializer


class BgpNeighbourViewSet(GatewayRowViewSet):
    """BGP neighbours of gateways, with session state and learned prefixes."""

    serializer_class = BgpNeighbourSerializer


class StaticRouteSerializer(StrictModelSerializer):
    """A network behind a router of the gateway's LAN."""

    gateway = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())

    class Meta:
        model = StaticRoute
        fields = ("id", "gateway", *static_routes.FIELDS, "rejected")
        validators = ()  # the service reports a duplicate by its field


class StaticRouteViewSet(GatewayRowViewSet):
    """Static routes."""

    serializer_class = StaticRouteSerializer
