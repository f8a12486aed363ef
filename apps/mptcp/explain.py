"""The block rule's step of "Explain a packet"."""

import re
from dataclasses import replace

from django.urls import reverse

from apps.mptcp.agent.enforcer import TABLE
from nfvportal.plugins import Explanation, Step


def steps(known: Explanation) -> list[Step]:
    """Name the block rule whose chain drops the packet."""
    event = known.trace.last("drop")
    found = re.fullmatch("verdict-([0-9]+)", event.chain) if event and event.table == TABLE else None
    if found is None:
        return list(known.steps)
    name, url = f"block rule {found[1]}", reverse("mptcp-block-rules-page")
    return [
        replace(step, subject=name, message=f"Dropped by {name}.", url=url)
        if step.verdict == "drop"
        else step
        for step in known.steps
    ]
