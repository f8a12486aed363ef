"""The chains whose firewalls name groups of addresses or ports."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from django.urls import reverse

from apps.chains.formats.named_params import groups_in
from apps.chains.models import Chain, Deployment, NfType
from apps.chains.selectors.nf_reports import params_check
from nfvportal.plugins import GroupUse

_LIKELY: Final = "addresses:|ports:"


def group_uses() -> Iterator[GroupUse]:
    """Yield them as they are defined and as they are deployed."""
    nfs, devices = defaultdict[str, list[Any]](list), defaultdict[str, set[int]](set)
    defined = Chain.objects.filter(definition__nfs__iregex=_LIKELY)
    for chain, own in defined.values_list("name", "definition__nfs"):
        nfs[chain] += own
    deployed = Deployment.objects.filter(is_installed=True, plan__inputs__nfs__iregex=_LIKELY)
    for chain, own, ids in deployed.values_list("chain__name", "plan__inputs__nfs", "device_ids"):
        nfs[chain] += own
        devices[chain].update(ids.values())
    slugs = (
        set(NfType.objects.filter(implementation="firewall").values_list("slug", flat=True)) if nfs else ()
    )
    for chain, own in sorted(nfs.items()):
        firewalls = [nf.get("params", {}) for nf in own if nf["type"] in slugs]
        references = {each for params in firewalls for each in groups_in("firewall", params)}
        url, check = reverse("chain", args=[chain]), partial(_check, firewalls)
        yield GroupUse(f"the chain {chain}", url, references, sorted(devices[chain]), check)


def _check(firewalls: Sequence[Mapping[str, Any]]) -> None:
    for params in firewalls:
        params_check("", "firewall", params)
