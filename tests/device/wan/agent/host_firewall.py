"""Commands on a gateway, and its own firewall."""

import subprocess

from apps.wan.formats.gateway_spec import parse_pair_spec
from tests.bed.offline_wan import HOST
from tests.bed.wan_specs import SERVER, spec_of

BRANCH = parse_pair_spec(spec_of("a", ""))
# Prints the verdict of Explain a packet from the host to the Internet, and the guards that it meets.
TRACE = f"""
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.datapath.linux.tracer import trace_packet
trace = trace_packet(Packet(source="{HOST}", destination="{SERVER}", protocol="udp", destination_port=9))
print(trace.verdict, *sorted({{event.table for event in trace.events if "guard_" in event.table}}))
"""


def nft(rules: str, policy: str = "drop", *, family: str = "inet", before: str = "") -> str:
    chain = f"chain pass {{ type filter hook forward priority 0; policy {policy}; {rules}\n}}"
    return f"nft -f - <<END\ntable {family} own {{\n{before}\n{chain}\n}}\nEND"


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


def run(*words: str) -> str:
    return subprocess.run(words, capture_output=True, text=True, check=False).stdout
