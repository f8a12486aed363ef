"""The state of a site's LAN: whether its settings work, its DHCP leases, and its usage."""

from collections.abc import Iterable, Mapping
from datetime import timedelta
from functools import cached_property
from ipaddress import IPv4Address
from typing import Any, Final, NamedTuple

from django.utils import timezone
from django.utils.text import capfirst

from apps.wan.formats.lan_spec import HEADQUARTERS
from apps.wan.internet.engine.policy import LOCAL
from apps.wan.internet.portal.specs import pair_access
from apps.wan.lan.portal.models import (
    LanNetwork,
    LanReport,
    LanSettings,
    PortForward,
    PublicAddress,
    UsageHour,
)
from apps.wan.lan.portal.specs import counts_usage
from apps.wan.pairs.portal.mapping import at_work
from apps.wan.pairs.portal.models import CARRIES_INTERNET
from apps.wan.routing.portal.models import StaticRoute
from apps.wan.uplinks.engine.provider_health import DOWN
from nfvportal.common.wire import ROLLED_BACK
from nfvportal.plugins import State
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceStatus

TALKERS_SHOWN: Final = 20
LIVE_WITHIN: Final = timedelta(seconds=30)
BREAKS_OUT: Final = (
    "If the target sends first, as in a call, it uses local break-out and not the published address. To change that, "
    "route its traffic class through the headquarters under Internet access on the tab WAN."
)
# Address -> bytes down, bytes up and name.
Talkers = Mapping[str, list[Any]]


class Status(NamedTuple):
    """A badge, and what is wrong if anything is."""

    state: State
    label: str
    message: str = ""


def talkers_sum(parts: Iterable[Talkers], most: int) -> dict[str, list[Any]]:
    """Return the largest sums, largest first. The last name of an address counts."""
    total: dict[str, list[Any]] = {}
    for part in parts:
        for address, (down, up, name) in part.items():
            before = total.get(address, (0, 0, ""))
            total[address] = [before[0] + down, before[1] + up, name or before[2]]
    return dict(sorted(total.items(), key=lambda item: -item[1][0] - item[1][1])[:most])


class LanStatus:
    """One gateway, or the standby that has taken over from it. Reads only what is asked for."""

    def __init__(self, gateway: Device) -> None:
        self.gateway, self._active = gateway, at_work(gateway)
        self.networks = list(gateway.lan_networks.all())
        self.settings = getattr(gateway, "lan_settings", None) or LanSettings(gateway=gateway)
        self.report = getattr(gateway, "lan_report", None) or LanReport()

    @cached_property
    def _desired(self) -> DesiredState | None:
        return DesiredState.objects.filter(device=self._active, role="wan.gateway").defer("spec").first()

    @property
    def is_online(self) -> bool:
        """Whether the reports are current."""
        return self._active.status == DeviceStatus.ONLINE

    @cached_property
    def unconfirmed(self) -> Status | None:
        """Why nothing can be said of the current settings; ``None`` if the gateway has reported on them."""
        desired, name = self._desired, self._active.name
        if not self.is_online:
            return Status("unknown", "unknown", f"{name} is not connected to the portal.")
        if desired is None or desired.applied_revision != desired.revision:
            return Status("unknown", "pending", f"{name} has not applied the latest change yet.")
        if desired.applied_error.startswith(ROLLED_BACK):
            return Status("down", "rolled back", desired.applied_error)
        return None

    @property
    def error(self) -> str:
        """What the gateway could not apply."""
        desired = self._desired
        return desired.applied_error if desired and not desired.applied_ok and not self.unconfirmed else ""

    def network(self, row: LanNetwork) -> Status:
        """Return the state of a network."""
        return self.status_of((self.report.networks or {}).get(row.name), "up")

    def forward(self, row: PortForward) -> Status:
        """Return the state of a port forward: the worst on the gateways that it needs."""
        listed = ((self._desired.spec if self._desired else None) or {}).get("lan", {}).get("forwards", ())
        if not self.unconfirmed and all(each["name"] != row.name for each in listed):
            return Status("idle", "inactive", "The target is in no network of this site.")
        if row.uplink and not self.gateway.uplinks.filter(interface__name=row.uplink).exists():
            return Status("idle", "inactive", f"This site has no uplink {row.uplink}.")
        found = [self.status_of(self.report.forwards.get(row.name), "installed")]
        pairs = self.gateway.pairs_a.filter(CARRIES_INTERNET).select_related("settings")
        for pair in pairs if row.via == HEADQUARTERS else ():
            if row.protocol != "tcp" and found[0].state == "up" and pair_access(pair).mode == LOCAL:
                found[0] = found[0]._replace(message=BREAKS_OUT)
            hub = self._hubs.get(pair.gateway_b_id) or self._hubs.setdefault(
                pair.gateway_b_id, LanStatus(pair.gateway_b)
            )
            status = hub.status_of(hub.report.forwards.get(f"{row.name}@{pair.name}"), "installed")
            found.append(
                status._replace(message=f"At {hub.gateway}: {status.message}") if status.message else status
            )
        return next((each for each in found if each.state != "up"), found[0])

    def route(self, row: StaticRoute) -> Status:
        """Return the state of a static route. Whether its router answers is not checked."""
        status = self.status_of(self.report.services.get("routes", {}).get(row.prefix), "installed")
        if status.state == "up" and row.rejected:
            return Status("degraded", "not offered", f"{capfirst(row.rejected[row.prefix])}.")
        return status

    def public_address(self, row: PublicAddress) -> Status:
        """Return the state of a further address. Whether the provider delivers it is not checked."""
        status = self.status_of(
            self.report.services.get("public_addresses", {}).get(row.address), "installed"
        )
        if status.state == "up" and row.open_ports and row.address not in self.report.forwards:
            return Status("idle", "inactive", "The host is in no network of this site.")
        if status.state == "up" and self.gateway.uplinks.filter(
            interface__name=row.uplink, report__state=DOWN
        ):
            return Status("down", "line down", f"The uplink {row.uplink} fails its health checks.")
        return status

    def time_server(self) -> Status:
        """Return whether the gateway serves time, if it shall."""
        if not self.networks:
            return Status("idle", "inactive", "It starts with the first network.")
        return self.status_of(self.report.services.get("time", {}).get("time"), "synchronised")

    def export(self, name: str, working: str) -> tuple[Status, int]:
        """Return the state of ``log_server`` or ``flow_collector``, and how much was lost on the gateway."""
        reported = self.report.services.get(name, {}).get(name)
        if reported is None and not self.unconfirmed:
            return Status("unknown", "pending", "The gateway has not tried it yet."), 0
        return self.status_of(reported, working), (reported or {}).get("lost_count", 0)

    @cached_property
    def _hubs(self) -> dict[int, "LanStatus"]:
        return {}

    def status_of(self, reported: Mapping[str, Any] | None, working: str) -> Status:
        """Return the state of one item of the report; ``working`` is its label if nothing is wrong."""
        if self.unconfirmed:
            return self.unconfirmed
        if reported is None:
            return Status(
                "unknown", "not reported", "The gateway has not applied it yet. Its page shows why."
            )
        if reported["problem"]:
            return Status("down", "failed", f"{capfirst(reported['problem'])}.")
        if not reported.get("has_carrier", True):
            return Status("degraded", "no carrier", "Check the cable and the switch.")
        return Status("up", working)

    def leases(self) -> list[dict[str, Any]]:
        """Return the leases that have not expired, by address."""
        current = (each for each in self.report.leases if each["expires_at_s"] > timezone.now().timestamp())
        return sorted(current, key=lambda each: IPv4Address(each["address"]))

    @property
    def counts_usage(self) -> bool:
        """Whether usage is recorded."""
        return counts_usage(self.settings, has_networks=bool(self.networks))

    def live_usage(self, kind: str) -> list[dict[str, Any]] | None:
        """Return the rates of the largest ``hosts`` or ``destinations``; ``None`` without a recent report."""
        usage, at = self.report.usage, self.report.usage_at
        if at is None or timezone.now() - at > LIVE_WITHIN + timedelta(seconds=1.25 * usage["interval_s"]):
            return None
        factor = 8 / usage["interval_s"]
        return [
            {"address": address, "name": name, "down_bps": round(down * factor), "up_bps": round(up * factor)}
            for address, (down, up, name) in talkers_sum([usage[kind]], TALKERS_SHOWN).items()
        ]

    def day_usage(self, kind: str) -> list[dict[str, Any]]:
        """Return the volumes of the largest ``hosts`` or ``destinations`` in this hour and the 23 before."""
        hours = UsageHour.objects.filter(gateway=self.gateway, hour__gt=timezone.now() - timedelta(days=1))
        total = talkers_sum(hours.order_by("hour").values_list(kind, flat=True), TALKERS_SHOWN)
        return [
            {"address": address, "name": name, "down_bytes": down, "up_bytes": up}
            for address, (down, up, name) in total.items()
        ]
