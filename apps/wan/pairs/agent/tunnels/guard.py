"""Drops traffic between sites that is about to leave an Internet uplink unencrypted.

Routes normally prevent that. But a modem decides which addresses and routes its interface has, and can change them at
any time, also while the agent is stopped.
"""

from collections.abc import Collection
from typing import Final

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.marks import PROVIDER_MARKS
from apps.wan.shared.agent.nft import prefix_set
from apps.wan.shared.agent.uplinks import site_prefixes
from apps.wan.shared.engine.addresses import of_version
from nfvportal.datapath.linux.nftables import FAMILIES, chain, quoted
from nfvportal.datapath.linux.numbers import SITE_GUARD

TABLE: Final = "nfvportal_wan_guard"
_DROP: Final = 'drop comment "traffic between sites must not leave an uplink unencrypted"'
# To a connection that came by this uplink. The mark alone is not trusted: steering may have set it wrongly.
_REPLIES: Final = f"meta mark {PROVIDER_MARKS} ct direction reply accept"


def guard_text(
    pairs: Collection[PairSpec], uplinks: Collection[str], table: str = TABLE, *, is_managed: bool = False
) -> str:
    """Return the tables; empty without uplinks. ``is_managed``: the gateway has an Internet policy of its own."""
    branches = [prefix for pair in pairs for prefix in pair.branch_prefixes]
    remote = [prefix for pair in pairs for prefix in site_prefixes(pair)]
    lines = []
    for version, family in FAMILIES.items():
        if uplinks and of_version(version, branches):
            lines += [
                f"table {family} {table} {{",
                prefix_set("branches", version, branches),
                prefix_set("remote", version, remote),
                chain("forward", SITE_GUARD, f"oifname {quoted(uplinks)} goto to_uplink"),
                chain(
                    "to_uplink",
                    "",
                    f"{family} daddr @branches {_DROP}",
                    _REPLIES if is_managed or any(pair.internet for pair in pairs) else "",
                    f"{family} saddr @branches {family} daddr @remote {_DROP}",
                ),
                "}",
            ]
    return "\n".join(lines)
