"""Game days: what shall happen to a cluster of five in the lab, and what must be found. Read from YAML.

``L`` is whoever leads when the game day begins, ``A`` to ``D`` are the others in order of their names. Steps, one each:

| step | what happens |
|---|---|
| ``cut: [L-A]`` | these two members lose each other; what was cut before is cut no more |
| ``only: [L-A]`` | these pairs still reach each other, no others do |
| ``flap: {pairs: [L-A], every_s: 3}`` | these lose and find each other by turns |
| ``loss: 0.2`` | of all packets between members this share gets lost |
| ``write: 200`` | so many keys are written, so that logs move on |
| ``wait_s: 5`` | nothing, for so long |

``repair`` names what the portal offers then and carries out, before all is mended.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from itertools import combinations
from pathlib import Path
from typing import Any, Final

from apps.cluster.engine.repairs import CARRIED_OUT, RepairKind
from apps.cluster.engine.values import FindingKind
from nfvportal.common.checks import choice_of, fields_of, list_of, number_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import Converter, plain_value, read_document

FOLDER: Final = Path(__file__).parent / "gamedays"
LETTERS: Final = "LABCD"
LINKS: Final = frozenset(frozenset(pair) for pair in combinations(LETTERS, 2))
Link = frozenset[str]
_CONVERTERS: Final[Mapping[str, Converter]] = {
    **dict.fromkeys(("title", "incident"), str),
    **dict.fromkeys(("every_s", "loss", "write", "wait_s"), plain_value),  # also when quoted
}


@dataclass(frozen=True, slots=True)
class Step:
    """One step; the times are in seconds, and ``faults`` is ``None`` where the network stays as it is.

    Args:
        faults: link -> (kind, value) of the lab's faults; links that are missing work.
        write_count: keys to write.
    """

    faults: Mapping[Link, tuple[str, float | None]] | None = None
    write_count: int = 0
    wait_s: float = 0.0


@dataclass(frozen=True, slots=True)
class GameDay:
    """A scenario.

    Args:
        finds: what the portal must say; ``None``: nothing new.
        repair: what must end the trouble while the network stays broken; ``None``: only mending the network does.
    """

    name: str
    title: str
    incident: str
    steps: tuple[Step, ...]
    finds: FindingKind | None
    repair: RepairKind | None = None


@cache
def gamedays() -> Mapping[str, GameDay]:
    """Return all game days by name, in order."""
    return {path.stem: gameday_read(path.stem, path.read_bytes()) for path in sorted(FOLDER.glob("*.yml"))}


def gameday_read(name: str, text: bytes | str) -> GameDay:
    """Return the game day in a YAML text.

    Raises:
        DocumentError: naming the line, the field and what is allowed.
    """
    document = read_document(text, f"{name}.yml", converters=_CONVERTERS)
    with document.locating_errors():
        return _gameday(name, document.value)


def _gameday(name: str, tree: object) -> GameDay:
    row = fields_of("", tree, required=("title", "steps"), optional=("incident", "finds", "repair"))
    kinds = {kind.value: kind for kind in FindingKind}
    finds, repair = row.get("finds"), row.get("repair")
    return GameDay(
        name,
        text_of("title", row["title"], 100, 1),
        text_of("incident", row.get("incident", ""), 100),
        tuple(
            _step(f"steps.{index}", step) for index, step in enumerate(list_of("steps", row["steps"], 1, 20))
        ),
        None if finds is None else kinds[choice_of("finds", finds, kinds)],
        None if repair is None else RepairKind(choice_of("repair", repair, CARRIED_OUT)),
    )


def _step(field: str, value: object) -> Step:
    row = fields_of(field, value, optional=("cut", "only", "flap", "loss", "write", "wait_s"))
    if len(row) != 1:
        raise InvalidInputError(field, "must have exactly one of cut, only, flap, loss, write or wait_s")
    ((does, how),) = row.items()
    match does:
        case "cut":
            return Step(dict.fromkeys(_links(f"{field}.cut", how), ("blackhole", None)))
        case "only":
            return Step(dict.fromkeys(LINKS - _links(f"{field}.only", how), ("blackhole", None)))
        case "flap":
            flap = fields_of(f"{field}.flap", how, required=("pairs", "every_s"))
            every_s = number_of(f"{field}.flap.every_s", flap["every_s"], 0.1, 60)
            return Step(dict.fromkeys(_links(f"{field}.flap.pairs", flap["pairs"]), ("flap", every_s)))
        case "loss":
            return Step(dict.fromkeys(LINKS, ("loss", number_of(f"{field}.loss", how, 0, 1))))
        case "write":
            return Step(write_count=whole_of(f"{field}.write", how, 1, 10_000))
    return Step(wait_s=number_of(f"{field}.wait_s", how, 0, 600))


def _links(field: str, value: Any) -> frozenset[Link]:
    links = frozenset(
        frozenset(str(text).split("-")) for text in list_of(field, value, 0, len(LINKS), "pairs")
    )
    if not links <= LINKS:
        raise InvalidInputError(field, "must be pairs like L-A, of L, A, B, C and D")
    return links
