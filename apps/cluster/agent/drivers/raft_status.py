"""Polls a deployed member of the network-assisted Raft; ``server/raft_main.py`` responds."""

import re
import socket
from collections.abc import Mapping
from typing import Any, Final

from apps.cluster.agent.drivers.values import Access, Answer, MemberReading, count_of, text_from
from apps.cluster.agent.drivers.web import Web
from apps.cluster.engine.raft.protocol import Settings

ALLOWED: Final = re.compile("GET /status")
MEMBERS_MAX: Final = 50


def ask(connected: socket.socket, url: str, access: Access) -> Mapping[str, Any]:
    """Request the member's status."""
    del access
    return dict(Web(connected, url, ALLOWED, {}).get("/status"))


def answer(url: str, status: Mapping[str, Any]) -> Answer:
    """Return the checked status. A member's ID is its address and port."""
    del url
    names = {text_from(key, 100): text_from(name, 100) for key, name in status["members"].items()}
    members = (
        MemberReading(key, name, f"https://{key}", address=key.partition(":")[0])
        for key, name in names.items()
    )
    return Answer(
        cluster_id=text_from(status["cluster"], 100),
        member_id=text_from(status["id"], 100),
        members=tuple(members)[:MEMBERS_MAX],
        term=count_of(status["term"]),
        log_index=count_of(status["log_index"]),
        log_term=count_of(status["log_term"]),
        leader_id=text_from(status["leader"] or "", 100),
        has_pre_vote=True,
        election_timeout_ms=round(Settings().election_timeout_s * 1000),
    )
