"""One of two servers is lost in the middle of its work: agents reconnect, accepted work finishes, nothing is lost.

A server is either killed, so that its kernel closes its connections, or it vanishes without closing them.
"""

import contextlib
from itertools import product

import pytest

from tests.support.examples import repetitions
from tests.support.waiting import wait_until
from tests.system.two_servers.activities import apply, failover, notification, upload

# A failover and a notification cannot share the webhook's receiver.
CASES = [
    ((upload, apply, failover), "vanishes", "server-a"),
    ((upload, apply, notification), "killed", "server-b"),
]
ALONE = product([(upload,), (apply,), (failover,)], ["killed", "vanishes"], ["server-a", "server-b"])
CASES += repetitions([], long=[*ALONE, ((notification,), "vanishes", "server-b")])
# No other request of these tests goes to this view.
COUNTED_PATH = "/health/kernel-builds/"
COUNTED = ("nfvportal_http_requests_total", "GET", "200", "kernel-builds")


def request_both(portal, victim, survivor):
    """Send requests to both servers; return the counters once each server reports the sum."""
    expected = portal.counters(survivor)[COUNTED] + 5
    for server in (victim, victim, victim, survivor, survivor):
        portal.get(server, COUNTED_PATH)
    wait_until(
        lambda: [portal.counters(server)[COUNTED] for server in (victim, survivor)] == [expected] * 2,
        f"both servers count {expected} requests",
    )
    return portal.counters(victim)


@pytest.mark.parametrize(
    ("activities", "how", "name"),
    CASES,
    ids=lambda value: value if isinstance(value, str) else "+".join(each.__name__ for each in value),
)
@pytest.mark.long(unless=["vanishes"])
def test_the_other_server_carries_on(two_servers, activities, how, name):
    portal = two_servers
    victim, survivor = portal.arrange(name)
    assert victim.sees(victim.disk / "state").exists()
    assert list(survivor.sees(victim.disk).iterdir()) == [], "no shared directory"
    before = request_both(portal, victim, survivor)
    offline = "SELECT device_name, at FROM events_event WHERE type = 'inventory.device_offline'"
    offline_before = portal.query(offline)

    with contextlib.ExitStack() as stack:
        steps = [
            stack.enter_context(contextlib.closing(each(portal, victim, survivor))) for each in activities
        ]
        for step in steps:
            next(step)
        killed_at = portal.kill(victim, silently=how == "vanishes")
        for step in reversed(steps):
            next(step)
        wait_until(lambda: portal.scheduler() == survivor.name, "the other scheduler takes over")
        portal.wait_agents(since=killed_at)
        for step in steps:
            assert next(step, "ended") == "ended"

    emitted = portal.emitted_events()
    wait_until(
        lambda: not emitted - portal.stored_events(), "every event of every agent is stored", every_s=0.2
    )
    stored = portal.stored_events()
    assert {event: stored[event] for event in emitted} == emitted, "and stored once"
    assert portal.query(offline) == offline_before, "no device was reported offline"
    unfinished = "SELECT type FROM events_event WHERE pending_tasks <> '{}'"
    wait_until(lambda: not portal.query(unfinished), "all reactions to events have run", every_s=0.2)
    sessions = "SELECT state, query FROM pg_stat_activity WHERE client_addr = %s"
    with contextlib.suppress(AssertionError):
        wait_until(lambda: not portal.query(sessions, victim.address), "its sessions end", every_s=0.2)
    assert portal.query(sessions, victim.address) == [], "the victim's sessions end"
    after = portal.counters(survivor)
    assert not before - after, "no counter has dropped"
    assert after[COUNTED] == before[COUNTED]


@pytest.mark.long
def test_a_server_with_other_keys_does_not_start(two_servers):
    portal = two_servers
    _, other = portal.arrange(portal.busy.name)
    portal.kill(other, silently=False)
    assert not other.start(SECRET_KEY="another" * 8)
    assert "SECRET_KEY differs from the one that this database is used with" in other.portal.output()
    assert "Traceback" not in other.portal.output()
