"""A branch with staff and guests, over IPv4 and IPv6, and the tasks of its Security tab."""

import re
from contextlib import contextmanager
from pathlib import Path

from urllib3 import encode_multipart_formdata

from tests.bed.internet import PUBLIC
from tests.bed.network import add_machines, ip, wire
from tests.support.form_pages import FormPage

GATEWAY, PROVIDER = "b2-gw", "isp3"
WEB, WEB_6 = PUBLIC[PROVIDER], "2001:db8:ffff::1"
NETWORKS = {"staff": 21, "guests": 22}
IPV6_ROUTES = (
    (PROVIDER, "address {} fe80::1/64 dev down0 nodad"),
    (PROVIDER, f"address {{}} {WEB_6}/128 dev lo nodad"),
    (PROVIDER, "route {} 2001:db8:12::/48 via fe80::2 dev down0"),
    (GATEWAY, "address {} fe80::2/64 dev wan1 nodad"),
    (GATEWAY, "route {} default via fe80::1 dev wan1"),
)


@contextmanager
def two_networks(bed):
    """Yield the address of the branch's Security tab."""
    operator = bed.operator
    for name, number in NETWORKS.items():
        add_machines(name)
        wire(name, "eth0", GATEWAY, f"lan{number}")
        ends = f"10.12.{number}.", f"2001:db8:12:{number}::"
        addresses = {"address": f"{ends[0]}1/24", "address6": f"{ends[1]}1/64", "has_dhcp": False}
        operator.call("wan/networks", gateway=GATEWAY, name=name, interface=f"lan{number}", **addresses)
        for start, length in zip(ends, ("24", "64 nodad"), strict=True):
            ip(name, f"address add {start}9/{length} dev eth0")
            ip(name, f"route add default via {start}1")
    for machine, command in IPV6_ROUTES:
        ip(machine, command.format("add"))
    yield f"/sites/{operator.row('inventory/sites', 'b2')['id']}/security/"
    for machine, command in reversed(IPV6_ROUTES):
        ip(machine, command.format("delete").removesuffix(" nodad"))


def task(operator, tab, title, **fields):
    """Follow a task's link from the tab, and confirm it; return the address that reverts it."""
    (link,) = re.findall(rf'href="([^"]+)"[^>]*>\s*{title}\s*<', operator.page(tab))
    assert FormPage(operator.browser, link).save(**fields).location == tab
    revert = re.findall(r'href="([^"]+)">View or revert', operator.page(tab))[0] + "revert/"
    wait_settled(operator, tab)
    return revert


def wait_settled(operator, tab):
    def is_settled():
        text = FormPage(operator.browser, tab).text
        assert " failed " not in text, text
        return not re.search(" (waiting|applying|not applied) ", text)

    operator.wait(is_settled, "the chains are deployed")


def upload_list(operator, name, content):
    """Give a block list a new version, and wait until the portal has read it."""
    body, content_type = encode_multipart_formdata({"list": name, "file": ("list.txt", content)})
    answer = operator.browser.request("POST", "/api/v1/block-list-versions/", body, content_type)
    operator.finish(Path(answer[1]["location"]).name)
