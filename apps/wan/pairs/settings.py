"""How a site pair probes its links, and what it reports."""

from dataclasses import dataclass
from typing import Annotated, Final

from apps.wan.shared.settings import Setting, settings_of
from nfvportal.common.inputs.records import OMIT, Key

GROUP: Final = "Failover"
DIRECT_PROBE_INTERVAL_MS: Final = 10
# The jitter of Internet paths causes false failovers at the interval that suits leased lines.
INTERNET_PROBE_INTERVAL_MS: Final = 50


@dataclass(frozen=True, kw_only=True)
class FailoverSettings:
    """Those that the portal turns into probes and a hold-down."""

    probe_interval_ms: Annotated[
        float,
        Setting(
            "probe interval (ms)",
            f"Default: {INTERNET_PROBE_INTERVAL_MS} with an Internet link, otherwise {DIRECT_PROBE_INTERVAL_MS}. "
            "Raised automatically on gateways with many links.",
            GROUP,
            default="",
            limits=(1, 1000),
        ),
    ] = float(DIRECT_PROBE_INTERVAL_MS)
    probe_multiplier: Annotated[
        int,
        Setting(
            "detect multiplier",
            "A link fails after this many probe intervals without a probe.",
            GROUP,
            limits=(2, 50),
        ),
    ] = 3
    probe_port: Annotated[
        int,
        Setting(
            "probe port", "UDP port of the probes, and TCP port of the proxy.", GROUP, limits=(1, 65_535)
        ),
    ] = 3784
    hold_base_s: Annotated[
        float,
        Setting(
            "initial hold-down (s)",
            "How long a recovered link must work before it is used.",
            GROUP,
            limits=(0, 600),
        ),
    ] = 1.0
    hold_max_s: Annotated[
        float,
        Setting(
            "maximum hold-down (s)",
            "The hold-down grows with each failure, up to this.",
            GROUP,
            limits=(0, 3600),
        ),
    ] = 60.0


@dataclass(frozen=True, kw_only=True)
class MonitoringOptions:
    """Those that the agent gets as they are."""

    has_fast_samples: Annotated[
        bool,
        Setting(
            "always send fast samples",
            "Also while the site is not watched and has no incident. Uses up to 3.5 GB of traffic a month.",
            "Monitoring",
        ),
        Key("fast_samples"),
        OMIT,
    ] = False


FAILOVER: Final = settings_of(FailoverSettings, MonitoringOptions)
