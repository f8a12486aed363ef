"""Commands on a gateway, and its own firewall."""

import subprocess

from apps.wan.formats.gateway_spec import parse_pair_spec
from tests.device.wan.agent.tunnel_bed import spec_of

BRANCH = parse_pair_spec(spec_of("a", ""))


def nft(rules: str, policy: str = "drop", *, family: str = "inet", before: str = "") -> str:
    chain = f"chain pass {{ type filter hook forward priority 0; policy {policy}; {rules}\n}}"
    return f"nft -f - <<END\ntable {family} own {{\n{before}\n{chain}\n}}\nEND"


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


def run(*words: str) -> str:
    return subprocess.run(words, capture_output=True, text=True, check=False).stdout
