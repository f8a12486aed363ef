"""The safe values that release 0.13 offers for stored slices. The other defaults are those of ``chains``."""

from collections.abc import Iterator

from apps.slices.models import Slice
from nfvportal.portal.config.section import Data
from nfvportal.portal.config.upgrade.values import History, SafeValue


def of_slice(row: Slice, stored: Data, history: History) -> Iterator[SafeValue]:
    """Offer to filter both directions, which the upgrade has not done for rules that drop."""
    functions = [
        {**each, "params": {**each["params"], "both_directions": True}} if _is_one_way(each) else each
        for each in stored["functions"]
    ]
    if functions != stored["functions"]:
        risk = "Its nftables rules see no return traffic. If they did, they might drop the replies."
        yield SafeValue({"functions": functions}, risk=risk)


def _is_one_way(function: Data) -> bool:
    params = function.get("params", {})
    return "ruleset" in params and params.get("both_directions") is False
