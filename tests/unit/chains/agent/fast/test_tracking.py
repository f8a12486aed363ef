"""Which chains a flow takes on the slow path, where one is set to skip another."""

from apps.chains.agent.classifier.fast.layer_table import LayerTable
from apps.chains.agent.classifier.fast.tracking import ConnectionTracker
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from apps.chains.engine.plane.layers import layers_of
from apps.chains.engine.plane.return_path import opposite_of
from apps.chains.formats.device_spec import RuleSpec

GUEST, SERVER = bytes((10, 2, 0, 7)), bytes((192, 0, 2, 1))
FILTER, FIREWALL = 1, 2  # only the firewall's chain has a return path
RETURN = opposite_of(FIREWALL)
OUT = build_frame(FrameParts(GUEST, SERVER, UDP, bytes(16), 8563, 5000, fragment=0x2000))
IN = build_frame(FrameParts(SERVER, GUEST, UDP, bytes(16), 5000, 8563, fragment=0x2000))


def sides(tracker, skips, match=None):
    rules = [RuleSpec(FIREWALL), RuleSpec(FILTER, match or {"src": "10.2.0.0/24"}, skips)]
    layers = layers_of(rules, [RuleSpec(RETURN)])
    return [LayerTable(each, side, tracker, lambda path: path) for side, each in enumerate(layers)]


def passed(table, frame):
    paths = list(table.paths_of(frame))
    for path in paths:
        if path != FIREWALL:
            table.note(frame, path)
    return paths


def test_replies_skip_a_firewall_only_while_their_requests_do():
    tracker = ConnectionTracker()
    outbound, inbound = sides(tracker, (FIREWALL,))
    assert (passed(outbound, OUT), passed(inbound, IN)) == ([FILTER], [])
    outbound, inbound = sides(tracker, ())
    assert (passed(inbound, IN), passed(outbound, OUT)) == ([RETURN], [FIREWALL, FILTER])


def test_a_connection_from_outside_passes_the_skipped_firewall_in_both_directions():
    outbound, inbound = sides(ConnectionTracker(), (FIREWALL,))
    assert (passed(inbound, IN), passed(outbound, OUT)) == ([RETURN], [FIREWALL, FILTER])


def test_the_rejection_of_a_request_skips_what_the_request_skipped():
    _, inbound = sides(ConnectionTracker(), (FIREWALL,))
    assert list(inbound.paths_of(IN, opposite_of(FILTER), is_reply=True)) == []


def test_hidden_ports_skip_nothing():
    outbound, _ = sides(ConnectionTracker(), (FIREWALL,), {"proto": "udp", "dst_port": [5000]})
    lone = build_frame(FrameParts(GUEST, SERVER, UDP, bytes(16), fragment=9))
    assert passed(outbound, lone) == [FIREWALL, FILTER]
