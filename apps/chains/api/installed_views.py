"""REST: the NF types that are installed on each server."""

from typing import Any

from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from apps.chains.selectors.nf_reports import installed_types
from nfvportal.portal.web.rest.strict import check_filters


class RunningNfSerializer(serializers.Serializer[Any]):
    """An NF from a package or manifest, as it runs."""

    def get_fields(self) -> dict[str, Any]:
        """Declare the fields here, because ``source`` is also an attribute of serializers."""
        return {
            "instance": serializers.CharField(help_text="CHAIN/NF."),
            "source": serializers.CharField(help_text="The version that was installed when it was deployed."),
        }


class InstalledTypeSerializer(serializers.Serializer[Any]):
    """An NF type on one server."""

    def get_fields(self) -> dict[str, Any]:
        """Declare the fields here, because ``source`` is also an attribute of serializers."""
        return {
            "name": serializers.CharField(help_text="The `implementation` of NF types."),
            "kind": serializers.CharField(help_text="built-in, package or program."),
            "source": serializers.CharField(
                help_text="Package or manifest with its version; empty if shipped."
            ),
            "running": RunningNfSerializer(many=True),
            "error": serializers.CharField(help_text="Why it cannot run on this server; usually empty."),
            "confinement": serializers.CharField(
                help_text="Starts with confined, unconfined or partly confined. A reason may follow."
            ),
        }


class ServerTypesSerializer(serializers.Serializer[Any]):
    """A chain server and its NF types."""

    id = serializers.IntegerField(help_text="The device's id.")
    name = serializers.CharField()
    is_reported = serializers.BooleanField(help_text="False until its agent has listed its types.")
    types = InstalledTypeSerializer(many=True)


class InstalledTypesSerializer(serializers.Serializer[Any]):
    """All chain servers."""

    servers = ServerTypesSerializer(many=True)


class InstalledTypesView(APIView):
    """The NF types that each chain server has installed."""

    @extend_schema(responses=InstalledTypesSerializer)
    def get(self, request: Request) -> Response:
        """Return the NF types of each chain server, and why some cannot run."""
        check_filters(request, (), paged=False)
        return Response({"servers": installed_types()})
