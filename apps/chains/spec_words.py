"""What each role's spec says, in a sentence for the device's page."""

from django.template.defaultfilters import pluralize

from nfvportal.portal.inventory.desired import Spec, Words
from nfvportal.portal.inventory.models import Device


def classifier_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``chains.classifier`` in words."""
    pages = _pages(spec)
    if not pages:
        return Words("Forwards all traffic unchanged: no chain is deployed")
    return Words(f"Classifies traffic for {len(pages)} chain{pluralize(pages)}", pages)


def server_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``chains.server`` in words."""
    if spec is None or not spec["paths"]:
        return Words("Idle: no network functions are deployed here")
    nfs, pages = spec["nfs"], _pages(spec)
    return Words(
        f"Runs {len(nfs)} network function{pluralize(nfs)} of {len(pages)} chain{pluralize(pages)}", pages
    )


def switch_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``chains.switch`` in words."""
    groups = spec["groups"] if spec else {}
    if not groups:
        return Words("Fabric switch with no multicast groups")
    return Words(f"Fabric switch with {len(groups)} multicast group{pluralize(groups)}")


def traffic_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``chains.traffic`` in words."""
    if spec is None:
        return Words("Idle: not part of the demo")
    if spec["part"] == "sender":
        return Words(f"Sends {spec['rate_pps']:g} packets per second of demo traffic into the chains")
    return Words("Receives the demo traffic of the chains")


def _pages(spec: Spec | None) -> dict[str, str]:
    names = sorted({path["chain"] for path in spec["paths"]}) if spec else []
    return {name: f"/chains/{name}/" for name in names}
