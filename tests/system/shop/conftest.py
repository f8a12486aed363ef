"""The shop of ``docs/wan/guide.md``, built with the portal's forms on the simulated Internet of ``tests/system/internet``.

Its gateway is ``b1-gw``, whose LAN ports have no addresses. This kernel may lack VLANs, so each network has a port.
``b2`` is another branch, and ``dc`` the second headquarters.
"""

import pytest

from nfvportal.lab.launch import LabForbidden
from tests.bed.agents import entered_sites, with_numba
from tests.bed.internet import attach, make_internet
from tests.bed.network import PREFIX, inside, ip, run, wire
from tests.support.waiting import wait_until
from tests.system.internet.conftest import InternetOperator
from tests.system.sites.conftest import pytest_itemcollected, pytest_runtest_makereport  # noqa: F401  # hooks

BACKUP = "203.0.113.6"
# Arguments of env: in the checkout, Python would import that instead of the archive.
FROM_ARCHIVE = ("-C", "/")


def make_network():
    make_internet()
    for name in ("b1-guest", "b1-camera", "dc-gw"):
        run("ip", "netns", "add", f"{PREFIX}{name}")
        ip(name, "link set lo up")
    attach("dc-gw", "wan1", f"{BACKUP}/30", "net", "dc", "203.0.113.5")
    wire("b1-guest", "eth0", "b1-gw", "lan1")
    wire("b1-camera", "eth0", "b1-gw", "lan2")
    ip("b1-gw", "address flush dev lan0")
    ip("b1-gw", "link set lan2 down")
    for name in ("b1-host", "b1-guest", "b1-camera"):
        ip(name, "address flush dev eth0")
        run(*inside(name, "sysctl", "-qw", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.eth0.rp_filter=0"))


class ShopOperator(InternetOperator):
    def _enter_all(self):
        self.join("hq-gw", self.add_site(name="hq"))
        common = {"headquarters": "hq-gw", "remote_networks": "10.20.0.0/24", "internet_end": "wan1"}
        shop = {
            "interface": "lan0",
            "address": "10.11.1.1/24",
            "internet_links": "wan1 50, wan2 20",
            "internet_fallback": "on",
        }
        for site, fields in (("b1", shop), ("b2", {"networks": "10.12.1.0/24", "internet_links": "wan1 50"})):
            line = self.add_site(name=site, **common, **fields)
            self.change_pair(site, probe_interval_ms=100, hold_max_s=3)
            self.join(f"{site}-gw", line, *((*FROM_ARCHIVE, *with_numba()) if site == "b2" else ()))
        self.wait_up()

    def apply_states(self, device):
        (row,) = (row for row in self.browser.rows("/api/v1/inventory/devices/") if row["name"] == device)
        answers = self.browser.get_json(f"/api/v1/inventory/devices/{row['id']}/desired-states/")
        return {each["apply_state"] for each in answers}

    def wait_applied(self, device):
        wait_until(
            lambda: self.apply_states(device) == {"applied"},
            f"{device} is applied",
            every_s=0.3,
            within_s=300,
        )


@pytest.fixture(scope="package")
def operator():
    try:
        with entered_sites(ShopOperator, make_network) as made:
            yield made
    except LabForbidden as error:
        pytest.skip(str(error))
