"""A chain that denies a port, and restarts of its agent."""

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance, ServiceTime
from apps.chains.engine.nfs.directions import with_directions
from tests.bed.inline import DENIED_PORT
from tests.device.chains.agent.streams.inspecting import chain_with
from tests.support.waiting import wait_until

RULES = [{"action": "deny", "dst_port": DENIED_PORT}, {"src": "10.1.0.0/24"}]


def nf(type_, **params):
    return NfInstance(
        type_, type_, with_directions(type_, params, CATALOGUE[type_].profile), ServiceTime(10), params
    )


def guarded_chain():
    nat = nf("nat", inside="10.1.0.0/24", public="192.0.2.9")
    return Chain(
        "edge",
        (nf("firewall", rules=RULES), *chain_with("suricata_ips", is_mptcp_aware=False).nfs, nat),
        1000,
    )


def restart(box, number):
    """Return once both roles work again, with the process of each NF."""
    box.agent.stop(number, keeps_children=True)
    return come_back(box)


def come_back(box):
    """Start the agent, and return as ``restart`` does."""
    known = len(box.agent.events("chains.server.state"))
    box.start()
    states = wait_until(lambda: box.agent.events("chains.server.state")[known:], "the server is back")
    return {name: one["pid"] for name, one in states[0]["nfs"].items()}
