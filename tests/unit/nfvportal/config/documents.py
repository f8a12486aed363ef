"""Documents and shortcuts for the tests of configuration as code."""

import pytest

from nfvportal.portal.config.bundle import bundle_read
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.render import document_yaml
from nfvportal.portal.config.services import config_apply, config_export
from tests import CHECKOUT

EXAMPLES = CHECKOUT / "examples" / "config"
PASSWORD = "correct-horse-battery"
MAIL = f"mailtos://noc:{PASSWORD}@mail.example.net?to=noc@example.net"
NETWORK = """\
sites:
  - {name: hq, title: Headquarters}
  - {name: porto}
devices:
  - {name: hq-gw, site: hq, kind: gateway}
  - {name: porto-gw, site: porto, kind: gateway}
interfaces:
  - {device: hq-gw, name: wan0, addresses: [192.0.2.1/24]}
  - {device: porto-gw, name: wan0, mac: 02-00-5E-10-00-01}
links:
  - {name: fibre, kind: wan, a: "porto-gw:wan0", b: "hq-gw:wan0", capacity_bps: 50 Mbit/s, tunnel_port: 40000}
"""


def apply(text, *, actor="test", reads_host=False, **options):
    return config_apply(bundle_read([("net.yml", text)], reads_host=reads_host), actor=actor, **options)


def errors(text, **options):
    """Return the lines of the rejection, and check that nothing was stored."""
    before = exported()
    with pytest.raises(ConfigError) as caught:
        apply(text, **options)
    assert exported() == before
    return [str(problem) for problem in caught.value.problems]


def exported():
    return document_yaml(config_export())


def changed(outcome):
    return [f"{change.action} {change.section} {change.name}" for change in outcome.changes]


def branches(count):
    """Return the inventory of a hub with branches as an in-memory document."""
    names = [f"b{number}" for number in range(count)]
    link = {"kind": "wan", "b": "hub:wan0", "capacity_bps": "1G", "tunnel_port": "auto"}
    return {
        "sites": [{"name": name} for name in ("hub", *names)],
        "devices": [{"name": name, "site": name, "kind": "gateway"} for name in ("hub", *names)],
        "interfaces": [{"device": name, "name": "wan0"} for name in ("hub", *names)],
        "links": [{"name": name, "a": f"{name}:wan0", **link} for name in names],
    }
