"""Opens a session of the agent protocol."""

import json

from nfvportal.portal.fleet.southbound.session import Identity, Session, SessionState

GW_A = Identity("gw-a", frozenset({"wan.gateway"}))
HELLO = {
    "type": "hello", "protocol": 2, "device": "gw-a", "version": "0.1.0", "roles": ["wan.gateway"],
    "capabilities": {"mptcp": True}, "boot_id": "b1",
}  # fmt: skip


def _open(now_s: float = 0.0) -> Session:
    session = Session(GW_A, now_s)
    assert session.start() == ()
    session.received(json.dumps(HELLO), now_s)
    assert session.state == SessionState.OPEN
    return session
