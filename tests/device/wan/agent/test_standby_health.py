"""Which of two gateways ranks higher."""

from apps.wan.standby.agent import health
from apps.wan.standby.agent.health import AGENT_SCORE, UPLINK_SCORES, Uplink, UplinkHealth
from apps.wan.standby.agent.vrrp import BASE_PRIORITY
from tests.device.in_namespace import in_namespace, ip

HOLD_DOWN_S = 12


def test_a_dead_agent_loses_only_to_a_standby_with_uplinks():
    winners = {
        name for name, score in UPLINK_SCORES.items() if score + AGENT_SCORE > UPLINK_SCORES[health.WORKING]
    }
    assert winners == {health.WORKING, health.UNCHECKED}
    assert BASE_PRIORITY + AGENT_SCORE + max(UPLINK_SCORES.values()) < 100, "older agents have 100 or 150"


def test_each_takeover_starts_a_hold_down():
    uplinks = UplinkHealth()
    steps = [(0, False), (1, True), (HOLD_DOWN_S, True), (HOLD_DOWN_S + 1, True), (98, False), (99, True)]
    scores = [
        uplinks.score(health.NO_CARRIER, now_s, is_active=is_active, hold_down_s=HOLD_DOWN_S)
        for now_s, is_active in steps
    ]
    assert scores == [0, 50, 50, 0, 0, 50]


@in_namespace
def test_uplinks_are_judged_by_carrier_links_and_pings():
    def judged(*targets, has_working_link=False):
        uplinks, given = UplinkHealth(), {"wan1": Uplink(0, targets), "gone": Uplink(0, ())}
        return [uplinks.check(given, now_s, has_working_link=has_working_link) for now_s in (0, 1)][-1]

    ip("link set lo up")
    ip("link add wan1 up type veth peer name modem")
    ip("address add 192.168.1.2/24 dev wan1")
    assert judged("192.168.1.2") == health.NO_CARRIER
    ip("link set modem up")
    assert judged() == health.UNCHECKED
    assert judged("192.168.1.1") == health.NO_RESPONSE
    assert (
        judged("192.168.1.1", has_working_link=True) == judged("192.168.1.1", "192.168.1.2") == health.WORKING
    )
