"""Who may send the events and samples of ``chains``, and about which chains."""

from typing import Final

from nfvportal.plugins import Owner

_CHAINS: Final = "apps.chains.selectors.ownership:own_chains"
_INSTANCES: Final = "apps.chains.selectors.ownership:own_instances"
PATH: Final = {"path": "apps.chains.selectors.ownership:own_paths"}

CLASSIFIER: Final = Owner(["chains.classifier"], PATH)
FORWARDER: Final = Owner(["chains.classifier", "chains.server"], PATH)
NF: Final = Owner(["chains.server"], {"subject": _CHAINS, "chain": _CHAINS, "instance": _INSTANCES})
WRITE: Final = Owner(["chains.server"], {**PATH, "chain": _CHAINS, "nf": _INSTANCES})
