"""Which chain the fragments of a tracked flow take. The random walk covers whole packets."""

from apps.chains.agent.classifier.fast.tracking import ConnectionTracker
from apps.chains.agent.classifier.matching import EGRESS, INGRESS, Rules
from apps.chains.engine.nfs.flow_match import MATCH_FIELDS, read_match
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from apps.chains.engine.plane.return_path import opposite_of

GUEST, SERVER = bytes((10, 2, 0, 7)), bytes((192, 0, 2, 1))
FILTER, FIREWALL = 1, 2  # only the firewall's chain has a return path
RETURN = opposite_of(FIREWALL)
OUT = build_frame(FrameParts(GUEST, SERVER, UDP, bytes(16), 8563, 5000, fragment=0x2000))
IN = build_frame(FrameParts(SERVER, GUEST, UDP, bytes(16), 5000, 8563, fragment=0x2000))


def follow(tracker, *outbound):
    def rules(rows):
        return Rules([(path, read_match(Settings(match, "match", MATCH_FIELDS))) for path, match in rows])

    forks = {path: 1000 + path for path in (FILTER, FIREWALL, RETURN)}
    tracker.follow([(rules(outbound), 0), (rules([(RETURN, {})]), 0)], forks)


def test_a_flow_that_a_new_firewall_takes_over_meets_it_in_both_directions():
    tracker = ConnectionTracker()
    follow(tracker, (FILTER, {"src": "10.2.0.0/24"}), (FIREWALL, {}))
    assert tracker.path_of(OUT, INGRESS, FILTER) == FILTER
    assert tracker.path_of(IN, EGRESS, RETURN) == 0, "a reply follows its request's chain"

    follow(tracker, (FIREWALL, {"src": "10.2.0.0/24"}), (FILTER, {}))
    assert tracker.path_of(IN, EGRESS, RETURN) == RETURN
