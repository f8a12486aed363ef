"""Libreswan in a second virtual machine, as two peers of the branch. It is configured by hand, and only responds.

``cloud`` has certificates, and two route-based tunnels with BGP. ``partner`` has a key, and is policy-based.
"""

import contextlib
from collections.abc import Iterator
from typing import Final

from cryptography.hazmat.primitives.asymmetric import rsa

from tests.external.vm.branch import GATEWAY, Branch
from tests.external.vm.images import image_apart
from tests.external.vm.machine import Machine
from tests.external.vm.network import SERVER
from tests.support.certificates_of_peers import Authority

PACKAGES: Final = ("libreswan", "bird2", "tcpdump", "openssl")
CLOUD_HOST, PARTNER_HOST = "172.30.0.10", "172.31.0.10"
SECOND_ADDRESS, PARTNER_ADDRESS = "192.0.2.21", "192.0.2.22"
KEY: Final = "correct horse battery staple"
CLOUD_TUNNEL: Final = """
conn cloud{number}
    left={address}
    leftid=@cloud{number}.example
    leftcert=cloud{number}
    leftsendcert=always
    leftsubnet=0.0.0.0/0
    leftupdown=/etc/ipsec.d/updown
    right=%any
    rightid=@lyon.example
    rightca=%same
    rightsubnet=0.0.0.0/0
    authby=rsasig
    ipsec-interface={number}
    overlapip=yes
    auto=add
"""
PARTNER: Final = f"""
conn partner
    left={PARTNER_ADDRESS}
    leftsubnet=172.31.0.0/24
    right=%any
    rightid=@{GATEWAY}
    rightsubnet=10.11.1.0/24
    authby=secret
    auto=add
"""
# Libreswan's own script would route everything into the tunnel.
UPDOWN: Final = """#!/bin/sh
[ "$PLUTO_VERB" != up-client ] ||
    ip address replace "169.254.16${PLUTO_VIRT_INTERFACE#ipsec}.1/30" dev "$PLUTO_VIRT_INTERFACE"
"""
BIRD: Final = """
router id 192.0.2.20;
protocol device { scan time 2; }
protocol kernel { ipv4 { export where source = RTS_BGP; }; }
protocol static { ipv4; route 172.30.0.0/24 blackhole; route 172.29.0.0/24 blackhole; }
template bgp office {
    local as 64512; direct; connect retry time 5; error wait time 1, 5;
    ipv4 { import all; export where source = RTS_STATIC; };
}
protocol bgp one from office { neighbor 169.254.161.2 as 65000; }
protocol bgp two from office { neighbor 169.254.162.2 as 65000; }
"""
START: Final = f"""
ip address add {SECOND_ADDRESS}/24 dev wan1
ip address add {PARTNER_ADDRESS}/24 dev wan1
ip address add {CLOUD_HOST}/32 dev lo
ip address add {PARTNER_HOST}/32 dev lo
chmod +x /etc/ipsec.d/updown
ipsec checknss
certutil -A -d sql:/var/lib/ipsec/nss -n ca -t CT,, -i /root/ca.pem
for name in cloud1 cloud2; do
    openssl pkcs12 -export -in /root/$name.pem -name $name -passout pass:secret -out /root/$name.p12
    pk12util -d sql:/var/lib/ipsec/nss -i /root/$name.p12 -W secret
done
systemctl start ipsec bird
systemd-run python3 /srv/checkout/tests/bed/traffic_program.py mirror
"""


def libreswan_start(branch: Branch) -> tuple[Machine, list[dict[str, object]]]:
    """Return the machine, and the fields of both peers."""
    server = branch.network.boot("server", image_apart(branch.gateway.image, PACKAGES))
    authority = Authority(key=_rsa_key())
    server.write("/root/ca.pem", authority.certificate)
    for name in ("cloud1", "cloud2"):
        server.write(f"/root/{name}.pem", "\n".join(authority.issue(f"{name}.example", _rsa_key())))
    tunnels = (
        CLOUD_TUNNEL.format(number=n, address=each) for n, each in enumerate((SERVER, SECOND_ADDRESS), 1)
    )
    server.write("/etc/ipsec.d/office.conf", "".join(tunnels) + PARTNER)
    server.write("/etc/ipsec.d/office.secrets", f'{PARTNER_ADDRESS} @{GATEWAY} : PSK "{KEY}"\n')
    server.write("/etc/ipsec.d/updown", UPDOWN)
    server.write("/etc/bird/bird.conf", BIRD)
    server.run(START)
    cloud = {
        "name": "cloud",
        "prefixes": ["172.30.0.0/16"],
        "address": SERVER,
        "remote_id": "cloud1.example",
        "inside_address": "169.254.161.2/30",
        "second_address": SECOND_ADDRESS,
        "second_remote_id": "cloud2.example",
        "second_inside_address": "169.254.162.2/30",
        "remote_as": 64512,
        "authentication": "certificate",
        "local_id": "lyon.example",
        "ca_certificate": authority.certificate,
        **authority.issue("lyon.example", _rsa_key())._asdict(),
    }
    partner = {
        "name": "partner",
        "prefixes": ["172.31.0.0/24"],
        "address": PARTNER_ADDRESS,
        "key": KEY,
        "has_narrow_selectors": True,
    }
    return server, [
        {"gateway": GATEWAY, "local_prefixes": ["10.11.1.0/24"], **each} for each in (cloud, partner)
    ]


@contextlib.contextmanager
def libreswan_peers(branch: Branch) -> Iterator[Machine]:
    """Give the branch both peers during a block."""
    server, peers = libreswan_start(branch)
    with contextlib.ExitStack() as stack:
        stack.callback(server.cut_power)
        for fields in peers:
            stack.enter_context(branch.admin.created("wan/ipsec-peers", **fields))
        yield server


def _rsa_key() -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(65_537, 2048)
