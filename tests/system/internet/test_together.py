"""Random combinations of features on one gateway: the guarantees of the packet path hold, and its explanation is true.

A walk starts with everything on, and each step changes a few features. ``NFV_TEST_SEED`` selects another walk.
It has the roles and BGP that ``tests/system/walk`` lacks.
"""

import os
import random
import re
from contextlib import contextmanager

import pytest

from tests.bed.internet import HEADQUARTERS, HOSTS, PUBLIC, WEB
from tests.bed.network import ip, nft
from tests.support.examples import repetitions
from tests.support.lan_router import needs_bird
from tests.support.waiting import wait_until
from tests.system.internet import observed
from tests.system.internet.features import (
    BEHIND_ROUTER,
    CLOSED,
    DENIED,
    GATEWAY,
    MODES,
    OPEN,
    PUBLISHED,
    SLICE_HOST,
    SOURCES,
    SWITCHES,
    VOICE,
    Features,
)
from tests.system.internet.observed import SOURCE_PORTS, Packet

pytestmark = needs_bird
SEED = int(os.environ.get("NFV_TEST_SEED", "1"))
PACKETS = 6
# What a server sees -> what the gateway translated to, before the provider did.
TRANSLATED = {PUBLIC["isp1"]: ["192.168.1.2"], PUBLIC["isp2"]: ["192.168.2.2"]}
DESTINATIONS = (HOSTS["hq"], SLICE_HOST, WEB)
# A packet that should pass may take long on a busy machine. One that should not is also looked for at the gateway.
PASS_S, DROP_S = 10, 0.3


def walk(steps):
    chance, mode, enabled = random.Random(SEED), "local", set(SWITCHES)
    for step in range(steps):
        yield pytest.param(step, mode, frozenset(enabled), id=f"{step}-{mode}-{'+'.join(sorted(enabled))}")
        mode = chance.choice(MODES)
        enabled ^= {name for name in SWITCHES if chance.random() < 0.3}


@pytest.fixture(scope="module")
def features(file_bed):
    ip("hq-host", f"address replace {SLICE_HOST}/24 dev eth0")
    ip("b1-host", f"address replace {SOURCES[1]}/24 dev eth0")
    with Features(file_bed.operator).available() as made, observed.witnesses():
        yield made
    ip("hq-host", f"address delete {SLICE_HOST}/24 dev eth0")
    ip("b1-host", f"address delete {SOURCES[1]}/24 dev eth0")


def expected_sources(mode, enabled, packet):
    """Return what the server may see as the source; empty text if the packet must not arrive."""
    if "chain" in enabled and packet.destination_port == DENIED:
        return {""}
    if "zones" in enabled and packet.destination_port == CLOSED:
        return {""}
    if packet.destination != WEB:
        return {packet.source}
    return {"local": {PUBLIC["isp1"], PUBLIC["isp2"]}, "headquarters": {HEADQUARTERS}, "off": {""}}[mode]


def wait_working(mode, enabled, sources):
    """Wait for what follows *applied*: the other gateway, BGP sessions and the probes of the providers."""
    for source in sources:
        for destination in DESTINATIONS:

            def is_as_expected(source=source, destination=destination):
                packet = Packet(source, destination, "tcp", OPEN, next(SOURCE_PORTS))
                return observed.send(packet, DROP_S).seen_as in expected_sources(mode, enabled, packet)

            wait_until(is_as_expected, f"{source} to {destination} is as configured")


@contextmanager
def blocked(features, packet):
    subflow = dict(zip(("src", "dst", "dst_port", "src_port"), packet[:2] + packet[3:], strict=True))
    run = features.operator.call("interfaces/actions/mptcp.block_connection", subflows=[subflow])
    wait_until(lambda: str(packet.source_port) in nft(GATEWAY, "list ruleset"), "the rule is installed")
    yield
    features.operator.call(f"interfaces/runs/{run['id']}/undo")


def explained(features, packet):
    (answer,) = features.operator.call(
        "interfaces/queries/inventory.explain_packet", site="b1", **packet._asdict()
    )["devices"]
    return answer


def check(features, enabled, packet, expected):
    """Compare a packet's fate with the settings and with its explanation."""

    def steady_trial():
        """A busy machine can make a link fail over. Such a trial does not count, unless its packet is blocked."""
        nonlocal packet
        before, fate = (
            explained(features, packet),
            observed.send(packet, DROP_S if expected == {""} else PASS_S),
        )
        if expected == {""}:
            return before, fate
        packet, sent = packet._replace(source_port=next(SOURCE_PORTS)), packet
        return (before, fate) if explained(features, sent) == before else None

    answer, fate = wait_until(steady_trial, "the explanation is the same before and after a packet")
    print(packet, fate, answer["verdict"], *(step["message"] for step in answer["steps"]), sep="\n  ")
    assert fate.seen_as in expected
    assert not fate.interface or fate.seen_as, "a denied packet does not leave the gateway"
    assert packet.destination == WEB or not fate.interface.startswith("wan")

    def subjects(kind):
        return [step["subject"] for step in answer["steps"] if step["kind"] == kind]

    assert answer["verdict"] == ("forwarded" if fate.interface else "proxied" if fate.seen_as else "dropped")
    assert (answer["interface"] or "") == fate.interface
    is_reserved = "slice" in enabled and packet.destination == SLICE_HOST
    if fate.seen_as == packet.source and packet.protocol == "tcp" and packet.source in SOURCES:
        assert (answer["verdict"] == "proxied") == ("proxy" in enabled and not is_reserved)
    if "zones" not in enabled or packet.destination_port != CLOSED:
        assert ("site" in subjects("chain")) == ("chain" in enabled)
    assert subjects("nat") == TRANSLATED.get(fate.seen_as, [])
    assert re.findall(r"tc class (\w+:\w+)", str(answer)) == ([fate.queue] if fate.queue else [])
    if fate.seen_as:
        assert subjects("slice") == ["video"] * is_reserved
        assert len(subjects("chain")) == ("chain" in enabled) + is_reserved
        if "qos" in enabled and not is_reserved:
            assert subjects("class") == ["voice" if packet[2:4] == ("udp", VOICE) else "other"]


@pytest.mark.parametrize(("step", "mode", "enabled"), list(walk(repetitions(1, long=100))))
@pytest.mark.long
def test_the_guarantees_hold_and_the_explanation_is_true(features, step, mode, enabled):
    operator = features.operator
    operator.wait_up()
    repairs = operator.rows("events/?type=wan.state_repaired")
    features.switch(mode, enabled)
    sources = (*SOURCES, BEHIND_ROUTER) if "bgp" in enabled else SOURCES
    wait_working(mode, enabled, sources)
    chance = random.Random(f"{SEED}/{step}")

    def any_packet(protocols=("tcp", "udp"), ports=(OPEN, DENIED, VOICE), destinations=DESTINATIONS):
        return Packet(*map(chance.choice, (sources, destinations, protocols, ports)), next(SOURCE_PORTS))

    for packet in [
        any_packet(ports=[DENIED], destinations=[SLICE_HOST]),
        any_packet(["tcp"], [CLOSED], [HOSTS["hq"]]),
        any_packet(ports=[CLOSED]),
        *(any_packet() for _ in range(PACKETS)),
    ]:
        check(features, enabled, packet, expected_sources(mode, enabled, packet))
    if "block" in enabled:
        with blocked(features, packet := any_packet(["tcp"], [OPEN])):
            check(features, enabled, packet, {""})
        # A dropped SYN must not make the proxy give up its port.
        packet = packet._replace(source_port=next(SOURCE_PORTS))
        check(features, enabled, packet, expected_sources(mode, enabled, packet))
    for provider in ("isp1", "isp2"):
        wait_until(
            lambda each=provider: observed.is_reached_from_outside(each), f"{provider} forwards its port"
        )
    if "zones" in enabled:
        wait_until(
            lambda: observed.is_published(HEADQUARTERS, PUBLISHED), "the headquarters forwards its port"
        )
    assert observed.leaked() == 0
    assert operator.rows("events/?type=wan.state_repaired") == repairs, "no feature removed another's"
