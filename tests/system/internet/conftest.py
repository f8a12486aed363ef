"""A headquarters and two branches with default settings, each enrolled by one pasted command."""

import json
import sys

import pytest

from nfvportal.lab.launch import LabForbidden
from tests.bed.agents import TRAFFIC, SiteOperator, entered_sites, with_numba
from tests.bed.internet import make_internet
from tests.bed.network import LANS
from tests.system.sites.conftest import pytest_itemcollected, pytest_runtest_makereport  # noqa: F401  # hooks


class InternetOperator(SiteOperator):
    LINK_COUNT = 3

    def _enter_all(self):
        self.join("hq-gw", self.add_site(name="hq", title="Headquarters"))
        for site, count in (("b1", 2), ("b2", 1)):
            branch = {
                "name": site,
                "headquarters": "hq-gw",
                "networks": [lan.replace(".1/24", ".0/24") for lan in LANS[site][:count]],
                "remote_networks": ["10.20.0.0/24"],
                "links": [
                    {"interface": "wan1", "over": f"wan{number}", "capacity_bps": 10**8 // number}
                    for number in range(1, count + 1)
                ],
            }
            (added,) = json.loads(self.post("/api/v1/wan/branches/", [branch])[1])
            self.change_pair(site, probe_interval_ms=100, hold_max_s=1)
            self.join(f"{site}-gw", added["line"], *(with_numba() if site == "b1" else ()))
        for host in ("web", "hq-host", "b1-host", "b2-host"):
            for service in ("echo", "mirror"):
                self.start(host, sys.executable, str(TRAFFIC), service)
        self.wait_up()

    def change_pair(self, name, **fields):
        self.change("wan/site-pairs", {"name": name}, **fields)

    def alarms(self):
        """Return the text of each open alarm."""
        return [f"{row['title']}: {row['words']}" for row in self.browser.rows("/api/v1/alarms/?state=open")]


@pytest.fixture(scope="package")
def company():
    try:
        with entered_sites(InternetOperator, make_internet) as made:
            yield made
    except LabForbidden as error:
        pytest.skip(str(error))


@pytest.fixture
def operator(company):
    """The operator, once all links are up."""
    company.wait_up()
    return company
