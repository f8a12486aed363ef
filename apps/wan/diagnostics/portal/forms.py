"""Changes that another page suggests. Each opens with its preview, and is recorded like any other change."""

from django.http import QueryDict

from apps.wan.history.portal.models import LanHost
from apps.wan.lan.portal.host_selectors import blocking_entries, current_addresses
from apps.wan.lan.portal.selectors import LanStatus
from nfvportal.portal.config.changes.forms import ChangeForm
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.models import Link


class BlockHostForm(ChangeForm):
    """Adds a host to its site's blocked hosts."""

    always_previews, confirm, manual = True, "Block", "wan/lan.md#hosts"
    intro = (
        "The host can then open no connections through the gateway. Its traffic within its own network is not "
        "affected."
    )

    def __init__(self, data: QueryDict | None, host: LanHost) -> None:
        super().__init__(data)
        self._host, self.heading = host, f"{self.confirm} {host}"

    def edits(self) -> list[Edit]:
        """Change the LAN settings, or add them."""
        status = LanStatus(self._host.gateway)
        before = status.settings.blocked_hosts
        after = self._changed(before)
        values = {"gateway": status.gateway.name, "blocked_hosts": after}
        return [Edit("wan.lan_settings", status.settings.pk, values, {"blocked_hosts": before})]

    def _changed(self, blocked: list[str]) -> list[str]:
        return list(dict.fromkeys([*blocked, *blocking_entries(self._host)]))


class UnblockHostForm(BlockHostForm):
    """Removes a host from its site's blocked hosts."""

    confirm, intro = "Unblock", "Zone rules that deny its addresses still apply."

    def _changed(self, blocked: list[str]) -> list[str]:
        own = self._host.mac, *current_addresses(self._host)
        return [each for each in blocked if each not in own]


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
