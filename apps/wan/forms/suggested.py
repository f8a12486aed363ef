"""Changes that another page suggests. Each opens with its preview, and is recorded like any other change."""

from django.http import QueryDict

from apps.wan.models.history import LanHost
from apps.wan.models.lan import ZonePolicy
from apps.wan.selectors.lan import LanStatus
from apps.wan.selectors.lan_hosts import blocking_rules
from nfvportal.changes.forms import ChangeForm
from nfvportal.config.section import Edit
from nfvportal.inventory.models import Link


class BlockHostForm(ChangeForm):
    """Puts rules that deny a host's connections first in its site's zone policy."""

    always_previews, confirm, manual = True, "Block", "wan/lan.md#hosts"
    intro = (
        "The rules deny the host's addresses, not its traffic within its own network. Reserve its address, so that "
        "DHCP keeps it for this host. To unblock it, revert this change or remove the rules."
    )

    def __init__(self, data: QueryDict | None, host: LanHost) -> None:
        super().__init__(data)
        self._host, self.heading = host, f"Block {host}"

    def edits(self) -> list[Edit]:
        """Change the policy, or add and select one."""
        host, status = self._host, LanStatus(self._host.gateway)
        rules = [f"{each} # Blocked host {host}" for each in blocking_rules(host)]
        if policy := status.settings.zone_policy:
            kept = [each for each in policy.rules if each not in rules]
            return [Edit("wan.zone_policies", policy.pk, {"rules": [*rules, *kept]}, {"rules": policy.rules})]
        name = host.gateway.site.name.replace(".", "-")[:50]
        if ZonePolicy.objects.filter(name=name).exists():
            name += f"-blocked-{host.pk}"
        selection = {"gateway": host.gateway.name, "zone_policy": name, "counts_usage": status.counts_usage}
        return [
            Edit("wan.zone_policies", None, {"name": name, "rules": rules}),
            Edit("wan.lan_settings", status.settings.pk, selection, {"zone_policy": None}),
        ]


class BandwidthForm(ChangeForm):
    """Makes the result of a speed test a link's bandwidth."""

    always_previews, manual = True, "wan/troubleshoot.md#tools"

    def __init__(self, data: QueryDict | None, link: Link, download_bps: float, upload_bps: float) -> None:
        super().__init__(data)
        self._link, self.heading = link, f"Set the bandwidth of {link}"
        self._rates = {"capacity_bps": _rounded(download_bps), "upload_bps": _rounded(upload_bps)}

    def edits(self) -> list[Edit]:
        """Change both directions."""
        return [Edit("links", self._link.pk, self._rates)]


def _rounded(rate_bps: float) -> int:
    return int(float(f"{rate_bps:.3g}"))
