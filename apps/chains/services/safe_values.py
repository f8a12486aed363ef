"""The safe values that release 0.13 gives stored chains and attachment points. Nothing is written here."""

from collections.abc import Iterator, Mapping
from copy import deepcopy
from typing import Any, Final

from apps.chains.coverage import coverage_of, mode_of
from apps.chains.engine.nfs.directions import BOTH_DIRECTIONS
from apps.chains.formats.definition import KnownType
from apps.chains.mapping import known_types
from apps.chains.models import AttachmentMode, AttachmentPoint, Chain, FailurePolicy, NfType
from apps.chains.selectors import can_run
from apps.chains.selectors.cut_off import chains_cutting_off, has_drop_rules
from apps.chains.services.deployment_requests import deployment_state
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Data
from nfvportal.portal.config.upgrade.values import History, SafeValue
from nfvportal.portal.inventory.site_networks import network_prefixes

_MPTCP: Final = "is_mptcp_aware"
_UNDEPLOYED_CHANGES: Final = (
    "It has the weak defaults of an earlier release. "
    "Deploying the safe values also deploys its saved changes that are not live."
)
_DROPPED_REPLIES: Final = (
    "Its nftables rules see no traffic from outside. If they did, they might drop the replies to the LAN."
)


def of_attachment_point(row: AttachmentPoint, stored: Data, history: History) -> Iterator[SafeValue]:
    """Fail closed, and inspect all networks."""
    is_open = row.on_failure == FailurePolicy.OPEN
    if is_open and _is_from_guided_task(row) and not history.was_chosen("on_failure"):
        yield SafeValue({"on_failure": FailurePolicy.CLOSED.value})
    if row.covers_all_networks or mode_of(row) != AttachmentMode.ROUTED:
        return
    if history.was_chosen("covers_all_networks", preselected=True):
        return
    prefixes = network_prefixes(row.device)
    risks = [
        f"The network {name} is not inspected. If it were, the chain {chains[0]} might cut it off."
        for name in sorted(coverage_of(row).skipped)
        if (chains := chains_cutting_off(row.device, prefixes.get(name, ())))
    ]
    yield SafeValue({"covers_all_networks": True}, risk=" ".join(risks))


def _is_from_guided_task(point: AttachmentPoint) -> bool:
    """Only those tasks preselected fail-open, and only they add an attachment point and a chain in one step."""
    return ChangeRecord.objects.filter(
        section="chains.attachment_points",
        object_id=str(point.pk),
        action="create",
        change_set__via__in=("page", "staged"),
        change_set__reverts=None,
        change_set__records__section="chains.chains",
    ).exists()


def of_chain(row: Chain, stored: Data, history: History) -> Iterator[SafeValue]:
    """Replace the former defaults. A live chain is deployed again."""
    if row.revisions.filter(version=row.version, note="sample").exists():  # the demo compares such values
        return
    state, weak = deployment_state(row), _WeakValues(row, history)
    nfs, redeployed = weak.secured(stored), {} if state is False else {"deployed": True}
    values: Data = {} if nfs == stored["nfs"] else {"nfs": nfs}
    if not stored["fails_over"] and not history.was_chosen("fails_over"):
        values["fails_over"] = True
    if redeployed and (models := weak.lab_only(stored)):
        yield _without(models, values | {"nfs": nfs})
    elif values:
        yield SafeValue(values | redeployed, risk=_UNDEPLOYED_CHANGES if state is None else "")
    elif (with_risks := weak.secured(stored, takes_risks=True)) != nfs:
        yield SafeValue({"nfs": with_risks, **redeployed}, risk=_DROPPED_REPLIES)


def _without(names: list[str], values: Data) -> SafeValue:
    rest = [nf for nf in values["nfs"] if nf["name"] not in names]
    risk = (
        f"Its NF {names[0]} uses an unreviewed cipher, and cannot be deployed again. "
        "Without it, the payloads are no longer scrambled."
    )
    return SafeValue(values | {"nfs": rest, "deployed": True} if rest else {"deployed": False}, risk=risk)


class _WeakValues:
    """The settings of a chain's NFs that have a former default, which no user has chosen."""

    def __init__(self, row: Chain, history: History) -> None:
        self._implied, self._history = row.implied_params, history
        self._types: Mapping[str, KnownType] = known_types(NfType.objects.all())

    def lab_only(self, chain: Data) -> list[str]:
        """Return the NFs that could be deployed before, and are models now."""
        implementations = {nf["name"]: self._types[nf["type"]].implementation for nf in chain["nfs"]}
        return [name for name, each in implementations.items() if each and not can_run(each)]

    def secured(self, chain: Data, *, takes_risks: bool = False) -> list[Data]:
        """Return the NFs with today's defaults in their place."""
        nfs: list[Data] = deepcopy(chain["nfs"])
        for nf in (nf for nf in nfs if nf["type"] in self._types):
            known = self._types[nf["type"]]
            defaults = known.default_params
            is_risky = known.implementation == "nftables" and has_drop_rules(nf["params"])
            if chain["is_one_way"] or (is_risky and not takes_risks):
                defaults.pop(BOTH_DIRECTIONS, None)
            nf["params"] |= {name: value for name, value in defaults.items() if self._is_unchosen(nf, name)}
            if known.is_mptcp_aware and not chain["is_one_way"] and self._is_unchosen(nf, _MPTCP):
                nf[_MPTCP] = True
        return nfs

    def _is_unchosen(self, nf: Data, setting: str) -> bool:
        def value_in(nfs: list[Data]) -> Any:
            found = next(each for each in nfs if (each["name"], each["type"]) == (nf["name"], nf["type"]))
            value = (found if setting == _MPTCP else found["params"]).get(setting)
            return False if value in (None, "none") else value

        return [nf["name"], setting] in self._implied and not self._history.was_chosen("nfs", value_in)
