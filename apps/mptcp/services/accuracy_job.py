"""Measures on a stored capture what sampling costs: read again as if less had been seen, compared with all of it."""

from dataclasses import asdict
from typing import Any, Final

from apps.mptcp.engine.answers.accuracy import RATIOS, compare
from apps.mptcp.engine.answers.values import Connection
from apps.mptcp.engine.connections.association import CaptureAssociation
from apps.mptcp.engine.packets.capture import CaptureDecoder
from apps.mptcp.formats.capture_options import CaptureOptions
from apps.mptcp.models import Capture, CaptureState
from apps.mptcp.services.captures import capture_open, capture_state_set
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.captures import open_capture
from nfvportal.portal.jobs.runner import JobHandle

# TABLE: the readings that are compared with the full one.
READINGS: Final = tuple(
    CaptureOptions(sample=ratio, width32=width32) for width32 in (False, True) for ratio in RATIOS
)


def run(job: JobHandle) -> dict[str, Any]:
    """Read the capture in full, then as each reading of the table; keep the comparison with its report."""
    row = Capture.objects.filter(pk=job.params["capture"]).first()
    if row is None:
        raise InvalidInputError("capture", "was deleted")
    full = _connections(job, row, CaptureOptions())
    rows = []
    for index, options in enumerate(READINGS):
        job.progress((index + 1) / (len(READINGS) + 1), f"analysing a {100 * options.sample:g} % sample")
        compared = compare(full, _connections(job, row, options))
        rows.append({"sample": options.sample, "width32": options.width32, **asdict(compared)})
    row.refresh_from_db()
    capture_state_set(row, CaptureState(row.state), report={**row.report, "accuracy": rows})
    return {"capture": row.pk, "accuracy": rows}


def _connections(job: JobHandle, row: Capture, options: CaptureOptions) -> list[Connection]:
    decoder, association = CaptureDecoder(), CaptureAssociation()
    left_of = options.reader()
    with capture_open(row) as file:
        plain = open_capture(file)
        while (records := decoder.feed_from(plain)) is not None:
            job.checkpoint()
            if len(left := left_of(records)):
                association.take(left)
    return association.finish().connections()
