"""REST for direct tunnels."""

from typing import ClassVar

from rest_framework import serializers

from apps.wan.direct.portal.models import Shortcut
from apps.wan.direct.portal.selectors import shortcut_list, status_of
from nfvportal.portal.web.rest.strict import StrictModelSerializer
from nfvportal.portal.web.rest.views import READ_BY_SITE, ReadViewSet


class DirectTunnelSerializer(StrictModelSerializer):
    """Two branches whose hosts exchange traffic, and the path that it takes."""

    gateway_a = serializers.CharField(source="a.name", read_only=True)
    gateway_b = serializers.CharField(source="b.name", read_only=True)
    state = serializers.SerializerMethodField()
    message = serializers.SerializerMethodField()

    class Meta:
        model = Shortcut
        fields = ("id", "gateway_a", "gateway_b", "state", "message", "created_at")

    def get_state(self, row: Shortcut) -> str:
        """direct, via headquarters, connecting or unknown."""
        return status_of(row).label

    def get_message(self, row: Shortcut) -> str:
        """Why the path is not direct."""
        return status_of(row).message


class DirectTunnelViewSet(ReadViewSet):
    """The branches that have recently exchanged traffic."""

    by_site: ClassVar[tuple[str, ...]] = READ_BY_SITE
    site_paths: ClassVar[tuple[str, ...]] = ("a__site", "b__site")
    serializer_class = DirectTunnelSerializer
    queryset = shortcut_list()
