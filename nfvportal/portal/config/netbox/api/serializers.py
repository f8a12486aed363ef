"""The REST shape of a NetBox source."""

from typing import Any

from rest_framework import serializers

from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.config.netbox.services import EDITABLE
from nfvportal.portal.web.rest.strict import StrictModelSerializer


def _help(name: str) -> str:
    return str(getattr(Source, name).field.help_text)


def _slugs(name: str) -> Any:
    return serializers.ListField(child=serializers.CharField(), required=False, help_text=_help(name))


class NetBoxSourceSerializer(StrictModelSerializer):
    """A NetBox server with the selection to import. `token` is write-only."""

    token = serializers.CharField(
        write_only=True,
        required=False,
        max_length=500,
        help_text="A v1 or v2 API token; read access is enough.",
    )
    roles = serializers.DictField(child=serializers.CharField(), required=False, help_text=_help("roles"))
    tags = _slugs("tags")
    sites = _slugs("sites")
    tenants = _slugs("tenants")
    statuses = _slugs("statuses")
    job = serializers.UUIDField(
        source="job_id", read_only=True, allow_null=True, help_text="The job of the latest scheduled import."
    )

    class Meta:
        model = Source
        fields = ("id", *EDITABLE[:2], "token", *EDITABLE[2:], "job")
