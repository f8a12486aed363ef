"""The Internet access of a gateway."""

from dataclasses import dataclass
from typing import Annotated, Final

from apps.wan.internet.engine.policy import (
    HEADQUARTERS,
    LOCAL,
    OFF,
    UNMANAGED,
    parse_class_modes,
    parse_inbound,
    parse_targets,
)
from apps.wan.shared.settings import Setting, settings_of
from nfvportal.common.inputs.records import OMIT

GROUP: Final = "Internet"


@dataclass(frozen=True, kw_only=True)
class InternetOptions:
    """Those that the agent gets as they are."""

    internet_answers_ping: Annotated[
        bool,
        Setting(
            "answer ping from providers",
            "Reply to ping on the gateway's Internet uplinks, for monitoring from outside.",
            GROUP,
        ),
        OMIT,
    ] = False


@dataclass(frozen=True, kw_only=True)
class InternetPolicySettings:
    """Those that the portal turns into a policy and a firewall."""

    internet_access: Annotated[
        str,
        Setting(
            "Internet access",
            "Default: local for a gateway that begins with Internet uplinks, otherwise unmanaged.",
            GROUP,
            default="",
            choices={
                LOCAL: "local break-out",
                HEADQUARTERS: "through the headquarters",
                OFF: "off",
                UNMANAGED: "unmanaged",
            },
        ),
    ] = UNMANAGED
    internet_fallback: Annotated[
        bool,
        Setting(
            "local fallback",
            "Traffic through the headquarters breaks out locally while none is reachable. That skips the "
            "headquarters' service chain.",
            GROUP,
        ),
    ] = False
    internet_balances: Annotated[
        bool,
        Setting(
            "balance break-out",
            "Distribute the hosts over the unmetered providers. Each host keeps one public address.",
            GROUP,
            default=True,
        ),
    ] = False
    internet_targets: Annotated[
        tuple[str, ...],
        Setting(
            "health check targets",
            "Addresses pinged through each provider. Default: the portal's setting INTERNET_TARGETS.",
            GROUP,
            check=parse_targets,
        ),
    ] = ()
    internet_inbound: Annotated[
        tuple[str, ...],
        Setting(
            "inbound exceptions",
            'Gateway ports and source prefixes accepted from providers, e.g. ["tcp:2222", "198.51.100.0/24"].',
            GROUP,
            check=parse_inbound,
        ),
    ] = ()
    internet_allows_ssh: Annotated[
        bool,
        Setting("allow SSH from providers", "Accept TCP port 22 on the gateway's Internet uplinks.", GROUP),
    ] = False
    internet_classes: Annotated[
        tuple[str, ...],
        Setting(
            "Internet access by class",
            'Traffic classes with their own mode, e.g. ["voice=headquarters", "backup=off"].',
            GROUP,
            check=parse_class_modes,
        ),
    ] = ()


INTERNET: Final = settings_of(InternetPolicySettings, InternetOptions)
