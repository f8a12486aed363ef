"""What becomes of a cluster in a network that is not there yet: who leads once elections are over, and who is left out.

Source: ours. ``diagnose`` says how a cluster is now; here "nobody leads" lasts seconds and what comes after it counts.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from apps.cluster.engine.diagnosis import diagnose, leader_of, sentence
from apps.cluster.engine.prediction import predict
from apps.cluster.engine.repairs import led_by
from apps.cluster.engine.values import FindingKind, Snapshot


@dataclass(frozen=True, slots=True)
class Outlook:
    """How a cluster will be.

    Args:
        leaders: who may lead; none: nobody can, or nobody can know.
        refused: members whose clients are refused for good, whoever leads.
        says: all that in whole sentences.
    """

    leaders: Sequence[str]
    refused: Sequence[str]
    says: str


def outlook(snapshot: Snapshot) -> Outlook:
    """Return what a cluster comes to under these paths, if nothing else changes.

    Args:
        snapshot: its members as they are now, with the paths that will be.

    Complexity: O(members^6).
    """
    leader = leader_of(snapshot, predict(snapshot))
    findings = [one for one in diagnose(snapshot) if one.kind is not FindingKind.DANGEROUS_SETTINGS]
    if leader is not None or not findings or findings[0].kind is not FindingKind.NO_LEADER:
        return Outlook([leader] if leader else [], _refused(snapshot), sentence(snapshot, findings))
    able = [name for name, can in predict(snapshot).is_electable.items() if can is not False]
    ends = [_refused(led_by(snapshot, name)) for name in able]
    refused = [name for name in snapshot.names if all(name in end for end in ends)]
    says = f"Writes pause for a few seconds, until {_any_of(able)} is elected."
    if refused:
        says += f" Client requests to {' and '.join(refused)} fail until the links are restored."
    if any(len(end) > len(refused) for end in ends):
        says += " Other members may be affected, depending on which is elected."
    return Outlook(able, refused, says)


def _refused(snapshot: Snapshot) -> list[str]:
    urgent = [one for one in diagnose(snapshot) if one.is_urgent and not one.heals_itself]
    return [name for name in snapshot.names if any(name in one.members for one in urgent)]


def _any_of(names: Sequence[str]) -> str:
    return " or ".join([", ".join(names[:-1]), names[-1]] if len(names) > 1 else names)
