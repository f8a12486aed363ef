"""REST shapes of the inventory."""

from typing import Any

from drf_spectacular.types import OpenApiTypes
from drf_spectacular.utils import extend_schema_field
from rest_framework import serializers
from rest_framework.relations import PKOnlyObject

from nfvportal.common.inputs.tables import MAX_TABLE_BYTES
from nfvportal.portal.inventory.answers import APPLY_STATES, Answer
from nfvportal.portal.inventory.enrolment import MAX_INTERFACES
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from nfvportal.portal.inventory.services import EDITABLE
from nfvportal.portal.inventory.validators import MAX_ADDRESSES
from nfvportal.portal.web.rest.strict import StrictModelSerializer, StrictSerializer
from nfvportal.portal.web.rest.table_upload import TableFileSerializer


class SiteSerializer(StrictModelSerializer):
    """A site."""

    class Meta:
        model = Site
        fields = ("id", *EDITABLE[Site])


class AnswerSerializer(serializers.Serializer[Answer]):
    """The status of a device's desired state in one role."""

    role = serializers.CharField()
    apply_state = serializers.ChoiceField(
        choices=list(APPLY_STATES.values()),
        help_text="`incomplete`: inventory data is missing, and the previous desired state stays in effect.",
    )
    reason = serializers.CharField(help_text="Why it is not applied; empty otherwise.")
    since = serializers.DateTimeField(allow_null=True)
    revision = serializers.IntegerField()
    is_rolled_back = serializers.BooleanField(
        help_text="It failed because it cut the device off from the portal."
    )
    is_withdrawn = serializers.BooleanField()


class DeviceSerializer(StrictModelSerializer):
    """A device. Its token is returned only by `rotate-token`."""

    site = serializers.SlugRelatedField(slug_field="name", queryset=Site.objects.all())

    class Meta:
        model = Device
        fields = (
            "id",
            "name",
            "site",
            "kind",
            "roles",
            "note",
            "status",
            "status_since",
            "last_seen_at",
            "agent_version",
            "clock_offset_s",
            "capabilities",
            "token_prefix",
            "token_rotated_at",
        )
        read_only_fields = fields[6:]


class InterfaceSerializer(StrictModelSerializer):
    """A network interface."""

    device = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.all())

    class Meta:
        model = Interface
        fields = ("id", *EDITABLE[Interface])


@extend_schema_field(OpenApiTypes.STR)  # else the schema would list every interface as a choice
class InterfaceField(serializers.RelatedField[Interface, str, str]):
    """An interface written as ``device:interface``."""

    default_error_messages = {
        "shape": "must look like gw-a:wan-fiber",
        "missing": "there is no interface {value}",
    }

    def to_representation(self, value: Interface | PKOnlyObject) -> str:
        """Return ``device:interface``."""
        return str(value)

    def to_internal_value(self, data: Any) -> Interface:
        """Find the interface."""
        device, colon, name = str(data).partition(":")
        if not colon or "\x00" in str(data):
            self.fail("shape")
        interfaces = self.get_queryset()
        assert interfaces is not None, "the field is declared with a queryset"
        interface = interfaces.filter(device__name=device, name=name).first()
        if interface is None:
            self.fail("missing", value=str(data)[:100])
        return interface


class LinkSerializer(StrictModelSerializer):
    """A link between two interfaces, each written as `device:interface`."""

    a = InterfaceField(queryset=Interface.objects.select_related("device"))
    b = InterfaceField(queryset=Interface.objects.select_related("device"))

    class Meta:
        model = Link
        fields = ("id", *EDITABLE[Link])


class DeviceTokenSerializer(serializers.Serializer[Any]):
    """A new device token, shown only once."""

    device = serializers.CharField()
    token = serializers.CharField()


class ReportedInterfaceSerializer(StrictSerializer):
    """An interface as reported by a device."""

    name = serializers.CharField(max_length=15)
    mac = serializers.CharField(max_length=17, allow_blank=True)
    addresses = serializers.ListField(child=serializers.CharField(max_length=50), max_length=MAX_ADDRESSES)


class JoinSerializer(StrictSerializer):
    """An enrolment request."""

    code = serializers.CharField(max_length=64)
    # Whoever asks is a stranger until the code is looked up.
    interfaces = ReportedInterfaceSerializer(many=True, max_length=MAX_INTERFACES)  # type: ignore[call-arg]


class JoinLineSerializer(serializers.Serializer[Any]):
    """An enrolment command, shown only once."""

    device = serializers.CharField()
    command = serializers.CharField(source="line", help_text="Shell command to run on the machine.")


class ImportSerializer(StrictSerializer):
    """A CSV text to import."""

    csv = serializers.CharField(max_length=MAX_TABLE_BYTES, trim_whitespace=False)
    dry_run = serializers.BooleanField(default=False)


class ImportFileSerializer(TableFileSerializer):
    """A CSV or .xlsx file to import."""

    dry_run = serializers.BooleanField(default=False)


class DeletedObjectsSerializer(serializers.Serializer[Any]):
    """The objects of one kind that are deleted with a site."""

    kind = serializers.CharField(help_text="A heading for people, such as Devices.")
    names = serializers.ListField(child=serializers.CharField())


class RemovalBlockerSerializer(serializers.Serializer[Any]):
    """Why a site cannot be removed yet."""

    text = serializers.CharField()
    url = serializers.CharField(help_text="The page on which to resolve it; may be empty.")


class SiteRemovalSerializer(serializers.Serializer[Any]):
    """What the removal of a site does."""

    site = serializers.CharField()
    deleted = DeletedObjectsSerializer(many=True)
    consequences = serializers.ListField(child=serializers.CharField(), help_text="Changes outside the site.")
    blockers = RemovalBlockerSerializer(many=True)
    machines = serializers.ListField(
        child=serializers.CharField(), help_text="The enrolled devices, whose agents must be uninstalled."
    )
