"""Configuration sections of ``mptcp``: sensors, collectors and webhook subscriptions."""

from typing import Any

from django.db.models import QuerySet
from rest_framework import serializers

from apps.mptcp.api.sensor_serializers import CollectorChangeSerializer, SensorChangeSerializer
from apps.mptcp.api.serializers import SubscriptionCreateSerializer
from apps.mptcp.models import Collector, Sensor, Subscription
from apps.mptcp.services.collectors import collector_set, collector_stop
from apps.mptcp.services.sensors import sensor_change
from apps.mptcp.services.webhooks import subscription_create, subscription_delete, subscription_update
from apps.mptcp.specs import COLLECTOR_ROLE, SENSOR_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.access import Role
from nfvportal.portal.accounts.sealing import can_unseal, unseal
from nfvportal.portal.config.section import Data, Section
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.validators import validate_name

SECRET_MIN_LENGTH = 16


class SensorConfigSerializer(SensorChangeSerializer):
    """The sampled interface of a device."""

    device = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.select_related("site"))
    interface = serializers.CharField(max_length=15)


class CollectorConfigSerializer(CollectorChangeSerializer):
    """The exporters and ports of a device's collector."""

    device = serializers.SlugRelatedField(slug_field="name", queryset=Device.objects.select_related("site"))


class SubscriptionConfigSerializer(SubscriptionCreateSerializer):
    """A webhook subscription with its signing secret."""

    name = serializers.CharField(max_length=64, validators=[validate_name])
    secret = serializers.CharField(min_length=SECRET_MIN_LENGTH, max_length=1000, trim_whitespace=False)


class Sensors(Section):
    """Sensors: which interface of a device is sampled, and at what rate."""

    serializer = SensorConfigSerializer
    audit = "mptcp.sensor_set"
    audit_subject = "{row.device}"
    key = ("device",)
    key_lookup = "device__name"
    reads, writes = Role.VIEWER, Role.OPERATOR
    site_paths = ("device__site",)
    bulk_path = "device__site"
    fixed = ("device",)
    manual = "mptcp/guide.md#add-a-sensor"
    port_fields = ("interface",)
    labels = {"sampling_ratio": "Sampling rate"}

    def rows(self) -> QuerySet[Sensor]:
        """Return the sensors that are in force."""
        rows = Sensor.objects.filter(device__roles__contains=[SENSOR_ROLE])
        return rows.exclude(interface="").select_related("device")

    def represent(self, row: Sensor) -> Data:
        """Return the sensor's settings."""
        return {"device": row.device.name, "interface": row.interface, "sampling_ratio": row.sampling_ratio}

    def save(self, row: Sensor | None, fields: Data) -> Sensor:
        """Start or change the sampling."""
        _check_role(fields["device"], SENSOR_ROLE)
        sensor_change(**(self.represent(row) if row else {}) | fields, actor=self.actor)
        return self.rows().get(device=fields["device"])

    def delete(self, row: Sensor) -> None:
        """Stop the sampling."""
        sensor_change(device=row.device, interface=None, sampling_ratio=row.sampling_ratio, actor=self.actor)

    def page_of(self, row: Any) -> str:
        """Return the list of sensors."""
        return "/mptcp/sensors/"


class Collectors(Section):
    """sFlow and IPFIX collectors."""

    serializer = CollectorConfigSerializer
    audit = "mptcp.collector_set"
    audit_subject = "{row.device}"
    key = ("device",)
    key_lookup = "device__name"
    reads, writes = Role.VIEWER, Role.OPERATOR
    site_paths = ("device__site",)
    bulk_path = "device__site"
    fixed = ("device",)
    manual = "mptcp/guide.md#collect-sflow-or-ipfix"
    labels = {
        "sflow_port": "Port for sFlow",
        "ipfix_port": "Port for IPFIX",
        "datagram_rate_max": "Datagrams/s per exporter",
    }

    def rows(self) -> QuerySet[Collector]:
        """Return the collectors that are in force."""
        return Collector.objects.filter(device__roles__contains=[COLLECTOR_ROLE]).select_related("device")

    def represent(self, row: Collector) -> Data:
        """Return the collector's settings."""
        settings = {name: getattr(row, name) for name in ("sflow_port", "ipfix_port", "datagram_rate_max")}
        return {"device": row.device.name, "exporters": row.addresses, **settings}

    def save(self, row: Collector | None, fields: Data) -> Collector:
        """Start or change the collector."""
        _check_role(fields["device"], COLLECTOR_ROLE)
        return collector_set(**(self.represent(row) if row else {}) | fields, user=self.actor)

    def delete(self, row: Collector) -> None:
        """Stop the collector."""
        collector_stop(device=row.device, user=self.actor)

    def page_of(self, row: Any) -> str:
        """Return the list of collectors."""
        return "/mptcp/collectors/"


class Subscriptions(Section):
    """Webhooks that receive the changes of MPTCP connections."""

    serializer = SubscriptionConfigSerializer
    audit = "mptcp.subscription_{}"
    audit_subject = "{row.origin}"
    secrets = ("secret",)
    unordered = ("kinds",)
    excluded = ("after",)
    reads = writes = Role.OPERATOR
    fixed = ("name",)
    unrecorded = ("url",)
    loses = "undelivered changes"

    def rows(self) -> QuerySet[Subscription]:
        """Return all subscriptions."""
        return Subscription.objects.all()

    def represent(self, row: Subscription) -> Data:
        """Return the subscription without its delivery state."""
        secret = unseal(row.secret_sealed) if can_unseal(row.secret_sealed) else ""
        return {"name": row.name, "url": row.url, "kinds": row.kinds, "secret": secret}

    def save(self, row: Subscription | None, fields: Data) -> Subscription:
        """Create or change the subscription."""
        if row is None:
            return subscription_create(**fields, user=self.actor)[0]
        stored = self.represent(row)
        wanted = stored | fields
        secret = "" if wanted["secret"] == stored["secret"] else wanted["secret"]
        subscription_update(row=row, url=wanted["url"], kinds=wanted["kinds"], secret=secret, user=self.actor)
        return self.rows().get(pk=row.pk)

    def delete(self, row: Subscription) -> None:
        """Delete the subscription."""
        subscription_delete(row=row, user=self.actor)


def _check_role(device: Device, role: str) -> None:
    if role not in device.roles:
        raise InvalidInputError("device", f"{device.name} needs the role {role}; assign it in the inventory")
