"""How a gateway treats its uplinks."""

from dataclasses import dataclass
from typing import Annotated, Final

from apps.wan.shared.settings import Setting, settings_of
from nfvportal.common.inputs.records import OMIT


@dataclass(frozen=True, kw_only=True)
class UplinkOptions:
    """The agent gets these as they are, for the gateway and for each of its site pairs."""

    measures_rates: Annotated[
        bool,
        Setting(
            "measure link rates",
            "QoS, reservations and steering follow what each link delivers, up to its bandwidth.",
            "QoS",
            default=True,
        ),
        OMIT,
    ] = False


UPLINKS: Final = settings_of(UplinkOptions)
