"""The slice's step of "Explain a packet"."""

from collections.abc import Iterator
from dataclasses import replace

from apps.slices.models import Slice
from nfvportal.plugins import Explanation, Step


def steps(known: Explanation) -> Iterator[Step]:
    """After a reservation named ``slice:NAME:...``, add the slice that owns it."""
    for step in known.steps:
        yield step
        if step.kind == "reservation" and step.subject.startswith("slice:"):
            for row in Slice.objects.filter(name=step.subject.split(":")[1]):
                message = f"Belongs to the slice {row.name}."
                yield replace(
                    step,
                    kind="slice",
                    subject=row.name,
                    message=message,
                    url="" if known.is_restricted else row.get_absolute_url(),
                )
