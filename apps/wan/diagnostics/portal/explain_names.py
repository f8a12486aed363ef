"""The first step of "Explain a packet" for a name: what the gateway's resolver tells the host."""

from dataclasses import asdict

from apps.wan.formats.tools import HostLookup, HostResolution
from apps.wan.shared.portal.ownership import resolver_addresses
from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import record
from nfvportal.plugins import Resolution, Step
from nfvportal.portal.inventory.agent_messages import NoAnswerError, Question
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.standby import active_machine

ROLE = "wan.gateway"


def resolution(device: Device, source: str, name: str, *, is_restricted: bool) -> Resolution | None:
    """Ask a gateway; ``None`` if a device resolves no names."""
    if not resolver_addresses(device):
        return None

    def step(message: str, verdict: str = "pass") -> Step:
        return Step("policy", "resolver", name, message, verdict)

    asked = {"role": ROLE, "tool": "resolve", "arguments": asdict(HostLookup(source, name))}
    try:
        found = record(HostResolution)(
            "its answer", Question(active_machine(device, ROLE), wire.RUN_TOOL, asked).answer()
        )
    except (NoAnswerError, InvalidInputError) as error:
        return Resolution(step(f"Cannot resolve {name}: {error}", "depends"))
    if found.first_address:
        return Resolution(step(f"The gateway resolves {name} to {found.first_address}."), found.first_address)
    if found.entry:
        why = "a web filter blocks it" if is_restricted else found.entry
        return Resolution(step(f"The gateway's resolver refuses {name}: {why}.", "drop"))
    note = f"; {found.rule}" if found.rule else ""
    return Resolution(
        step(f"The gateway's resolver gives no address for {name} ({found.status}){note}.", "drop")
    )
