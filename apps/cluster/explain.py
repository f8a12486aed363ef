"""Route protection's step of "Explain a packet"."""

from dataclasses import replace

from django.urls import reverse

from nfvportal.datapath.linux.numbers import PROTECTION_TABLES
from nfvportal.plugins import Explanation, Step


def steps(known: Explanation) -> list[Step]:
    """Say so if the packet takes a protected route."""
    if known.trace.route_table not in PROTECTION_TABLES:
        return list(known.steps)
    note = "This is a protected route: it moves to a backup link if this one fails."
    return [
        replace(step, message=f"{step.message} {note}", url=reverse("cluster"))
        if (step.kind, step.verdict) == ("route", "pass")
        else step
        for step in known.steps
    ]
