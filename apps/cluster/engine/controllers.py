"""Findings for controllers that keep their state in a separate Raft cluster, as ONOS does. Pure."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from apps.cluster.engine.diagnosis import listed
from apps.cluster.engine.values import Finding, FindingKind

OF_QUORUM: Final = (
    FindingKind.NO_QUORUM,
    FindingKind.STALE_LOG_DEADLOCK,
    FindingKind.ONE_FAILURE_AWAY,
    FindingKind.DANGEROUS_SETTINGS,
)


def controller_findings(findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yield the findings without their conclusions about a quorum: these members do not vote."""
    for finding in findings:
        if finding.kind is FindingKind.NOT_ANSWERING and not finding.is_urgent:
            yield replace(finding, says=f"No response from {listed(finding.members)}.")
        elif finding.kind not in OF_QUORUM:
            yield finding
