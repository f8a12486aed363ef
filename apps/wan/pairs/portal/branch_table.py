"""Validates new branches, given as REST bodies or as the rows of a table."""

from collections.abc import Mapping
from typing import Any

from django.core.exceptions import ValidationError
from rest_framework import serializers

from apps.wan.pairs.portal.branches import Uplink
from apps.wan.shared.portal.validators import validate_prefix
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.tables import TableContent, read_table
from nfvportal.common.inputs.text import place
from nfvportal.portal.inventory.models import MAX_RATE_BPS, Device, Interface
from nfvportal.portal.inventory.tables.table_cells import CellReader, validated
from nfvportal.portal.web.rest.fields import RateField
from nfvportal.portal.web.rest.strict import StrictSerializer


class UplinkSerializer(StrictSerializer):
    """A link from a new branch to an ``interface`` of the headquarters gateway.

    ``over`` is the branch gateway's Internet interface, which gets a WireGuard tunnel. Omit it for a direct link.
    """

    interface = serializers.CharField(max_length=15)
    capacity_bps = RateField(min_value=1, max_value=MAX_RATE_BPS)
    provider = serializers.CharField(max_length=100, default="", allow_blank=True)
    over = serializers.CharField(max_length=15, default="", allow_blank=True)


class _HeadquartersField(serializers.SlugRelatedField[Device]):
    """A gateway by name. It is looked up once, however many rows name it."""

    def __init__(self, **kwargs: Any) -> None:
        super().__init__(**kwargs)
        self._found: dict[str, Device] = {}

    def to_internal_value(self, data: Any) -> Device:
        """Return the gateway."""
        if str(data) not in self._found:
            self._found[str(data)] = super().to_internal_value(data)
        return self._found[str(data)]


class BranchSerializer(StrictSerializer):
    """A new branch; ``headquarters`` is the name of a gateway."""

    name = serializers.CharField(max_length=60)
    title = serializers.CharField(max_length=200, default="", allow_blank=True)
    headquarters = _HeadquartersField(slug_field="name", queryset=Device.objects.all())
    networks = serializers.ListField(child=serializers.CharField(max_length=50), min_length=1)
    remote_networks = serializers.ListField(child=serializers.CharField(max_length=50), min_length=1)
    links = UplinkSerializer(many=True, allow_empty=False)

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._interfaces: dict[Device, dict[str, Interface]] = {}

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        """Find the interfaces of the headquarters; return the arguments of ``branch_add``."""
        gateway = attrs["headquarters"]
        if gateway not in self._interfaces:
            self._interfaces[gateway] = {end.name: end for end in gateway.interfaces.all()}
        ends = self._interfaces[gateway]
        links = attrs.pop("links")
        if unknown := sorted({link["interface"] for link in links} - ends.keys()):
            known = ", ".join(ends) or "none"
            raise serializers.ValidationError(
                {"links": f"{gateway} has no interface {', '.join(unknown)}; it has {known}"}
            )
        uplinks = [Uplink(headquarters=ends[link.pop("interface")], **link) for link in links]
        return {**attrs, "uplinks": uplinks}


def branch_rows(content: TableContent, source: str = "") -> list[tuple[int, dict[str, Any]]]:
    """Return the line and the REST body of each branch in a table.

    Raises:
        InvalidInputError: the table is empty or malformed, or a row is invalid; names line and field.
    """
    serializer = BranchSerializer()
    columns = dict(serializer.fields)
    required = [name for name, field in columns.items() if field.required]
    table = read_table(content, source, columns=columns, key=["name"], required=required, sheet="branches")
    if not table.rows:
        raise InvalidInputError(source, "the table has a header but no rows")
    reader, rows = CellReader(columns, table), []
    for line, cells in table.rows:
        try:
            body = reader.body(cells)
            _prefixes_check(validated(serializer, body))
        except InvalidInputError as error:
            raise InvalidInputError(place(source, line, error.field), error.limit) from error
        rows.append((line, body))
    return rows


def _prefixes_check(branch: Mapping[str, Any]) -> None:
    """Saving checks them too, but a preview saves only the first rows."""
    for name in ("networks", "remote_networks"):
        try:
            for prefix in branch[name]:
                validate_prefix(prefix)
        except ValidationError as error:
            raise InvalidInputError(name, " ".join(error.messages)) from error


def branch_arguments(body: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of ``branch_add`` for a REST body.

    Raises:
        InvalidInputError: names the first invalid field.
    """
    return validated(BranchSerializer(), body)
