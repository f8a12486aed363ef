"""REST for remote access."""

from collections.abc import Mapping
from typing import Any, ClassVar, cast

from django.contrib.auth.models import User
from django.db.models import QuerySet
from drf_spectacular.utils import extend_schema
from rest_framework import serializers, status
from rest_framework.decorators import action
from rest_framework.request import Request
from rest_framework.response import Response

from apps.wan.lan.portal.selectors import Status
from apps.wan.remote.portal.devices import Issued, device_add, device_renew, device_revoke
from apps.wan.remote.portal.models import PeopleGroup, RemoteAccess, RemoteDevice
from apps.wan.remote.portal.selectors import device_list, device_statuses
from apps.wan.remote.portal.services import (
    ACCESS_FIELDS,
    key_replace,
)
from apps.wan.routing.portal.api import GatewayRowViewSet
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.web.rest.permissions import AdminOnly
from nfvportal.portal.web.rest.strict import StrictModelSerializer, StrictSerializer, text_filter
from nfvportal.portal.web.rest.views import EditViewSet, ReadViewSet


class RemoteAccessSerializer(StrictModelSerializer):
    """Remote access at a gateway. Its devices are in the gateway's network on the interface nfvremote."""

    gateway = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())

    class Meta:
        model = RemoteAccess
        fields = ("id", "gateway", *ACCESS_FIELDS)


class PeopleGroupSerializer(StrictModelSerializer):
    """People whom zone rules name together."""

    members = serializers.SlugRelatedField(
        slug_field="username", queryset=User.objects.all(), many=True, required=False
    )

    class Meta:
        model = PeopleGroup
        fields = ("id", "name", "members", "sso_group")


class RemoteDeviceListSerializer(serializers.ListSerializer[RemoteDevice]):
    """Finds the states of all devices at once."""

    def to_representation(self, data: Any) -> list[Any]:
        """Return them with their states."""
        cast(RemoteDeviceSerializer, self.child).statuses = dict(device_statuses(data))
        return super().to_representation(data)


class RemoteDeviceSerializer(StrictModelSerializer):
    """A person's device, with what the gateway has last seen of it."""

    gateway = serializers.CharField(source="access.gateway.name", read_only=True)
    owner = serializers.CharField(source="owner.username", read_only=True)
    expires_at = serializers.DateTimeField(read_only=True)
    state = serializers.SerializerMethodField()
    statuses: Mapping[RemoteDevice, Status] | None = None

    class Meta:
        model = RemoteDevice
        list_serializer_class = RemoteDeviceListSerializer
        fields = (
            *("id", "gateway", "owner", "name", "public_key", "address", "expires_at", "state"),
            *("seen_at", "origin", "rx_bytes", "tx_bytes"),
        )

    def get_state(self, device: RemoteDevice) -> str:
        """connected, not connected, expired, suspended or outdated; or why the gateway's state is not known."""
        return (self.statuses or dict(device_statuses([device])))[device].label


class IssuedDeviceSerializer(RemoteDeviceSerializer):
    """A device with its file, which is shown only now."""

    file = serializers.SerializerMethodField()

    class Meta(RemoteDeviceSerializer.Meta):
        fields = (*RemoteDeviceSerializer.Meta.fields, "file")  # type: ignore[assignment]

    def get_file(self, device: RemoteDevice) -> str:
        """For the WireGuard apps and wg-quick."""
        return str(self.context["file"])


class RenewalSerializer(StrictSerializer):
    """The request for a device's file."""

    public_key = serializers.CharField(
        default="", help_text="The device's own. Without it, the file has a new private key."
    )


class NewDeviceSerializer(RenewalSerializer):
    """The request for a new device."""

    gateway = serializers.SlugRelatedField(
        slug_field="name", queryset=Device.objects.exclude(remote_access=None)
    )
    owner = serializers.SlugRelatedField(slug_field="username", queryset=User.objects.all())
    name = serializers.CharField()


class NewKeySerializer(StrictSerializer):
    """The request for a new key of the gateway."""

    keeps_former = serializers.BooleanField(
        default=True, help_text="Devices keep working until they have new files."
    )


class RemoteAccessViewSet(GatewayRowViewSet):
    """Remote access at gateways. Deleting it deletes its devices."""

    serializer_class = RemoteAccessSerializer

    @extend_schema(request=NewKeySerializer, responses={204: None})
    @action(detail=True, methods=["post"], url_path="new-key")
    def new_key(self, request: Request, pk: str) -> Response:
        """Replace the gateway's key. The new one listens on the other port."""
        access, asked = self.get_object(), NewKeySerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        key_replace(access=access, actor=request.user, **asked.validated_data)
        return Response(status=status.HTTP_204_NO_CONTENT)


class PeopleGroupViewSet(EditViewSet):
    """Groups of people, for zone rules."""

    permission_classes = (AdminOnly,)
    serializer_class = PeopleGroupSerializer


class RemoteDeviceViewSet(ReadViewSet):
    """People's devices. They show where people are, so only administrators read them."""

    http_method_names = ["get", "head", "options", "post", "delete"]
    permission_classes = (AdminOnly,)
    serializer_class = RemoteDeviceSerializer
    queryset = device_list()
    filters: ClassVar[tuple[str, ...]] = ("gateway", "owner")

    def get_queryset(self) -> QuerySet[Any]:
        """Return all devices, filtered in lists."""
        rows = super().get_queryset()
        for name, lookup in {"gateway": "access__gateway__name", "owner": "owner__username"}.items():
            if self.action == "list" and (value := text_filter(self.request, name)):
                rows = rows.filter(**{lookup: value})
        return rows

    @extend_schema(request=NewDeviceSerializer, responses={201: IssuedDeviceSerializer})
    def create(self, request: Request) -> Response:
        """Add a device, and return its file."""
        asked = NewDeviceSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        values = dict(asked.validated_data)
        return _with_file(
            device_add(access=values.pop("gateway").remote_access, **values, actor=request.user),
            status.HTTP_201_CREATED,
        )

    @extend_schema(request=RenewalSerializer, responses=IssuedDeviceSerializer)
    @action(detail=True, methods=["post"])
    def renew(self, request: Request, pk: str) -> Response:
        """Return a new file. The former one stops working."""
        device, asked = self.get_object(), RenewalSerializer(data=request.data)
        asked.is_valid(raise_exception=True)
        return _with_file(
            device_renew(device=device, **asked.validated_data, actor=request.user), status.HTTP_200_OK
        )

    def destroy(self, request: Request, pk: str) -> Response:
        """Revoke a device. An offline gateway admits it until it is back."""
        device_revoke(device=self.get_object(), actor=request.user)
        return Response(status=status.HTTP_204_NO_CONTENT)


def _with_file(issued: Issued, code: int) -> Response:
    data = IssuedDeviceSerializer(issued.device, context={"file": issued.file}).data
    return Response(data, status=code, headers={"Cache-Control": "no-store"})
