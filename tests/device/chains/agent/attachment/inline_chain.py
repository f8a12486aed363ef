"""A machine with two NICs, and the NFs of its usual chain."""

from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.syscalls import offloads_of
from tests.bed.inline import CLIENT, CLIENT_6, DENIED_PORT
from tests.device.in_namespace import ip, ip_json

PUBLIC = "192.0.2.99"
RULES = [
    {"action": "deny", "proto": "udp", "dst_port": DENIED_PORT},
    {"action": "allow", "src": f"{CLIENT}/32"},
    {"action": "allow", "src": f"{CLIENT_6}/128"},
]
Function = tuple[str, str, dict[str, object]]
FIREWALL: Function = ("firewall", "firewall", {"default": "deny", "rules": RULES})
NAT: Function = ("nat", "nat", {"inside": "10.1.0.0/24", "public": PUBLIC})


def nft(command: str) -> str:
    return run_command(["nft", command])


def machine() -> object:
    """Return everything that the role may change."""
    links = {
        row["ifname"]: ("PROMISC" in row["flags"], offloads_of(row["ifname"])) for row in ip_json("link")
    }
    filters = run_command(["tc", "filter", "show", "dev", "lan0", "ingress"])
    return (
        links,
        nft("list ruleset"),
        filters,
        [(row["dst"], row["dev"]) for row in ip_json("route")],
        ip("neighbour show proxy"),
    )
