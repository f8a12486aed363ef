"""Both ends of the TCP proxy."""

from functools import partial
from unittest.mock import Mock, patch

from tests.unit.wan.agent.specs import GATEWAY, PROXY

# Fast probes, or real-time priority, would leave an emulated CPU no time for the proxy.
without_realtime = partial(patch, "os.sched_setscheduler", new=Mock(side_effect=PermissionError))
PROBE = {**GATEWAY["probe"], "interval_ms": 1000, "multiplier": 50}
BRANCH = {**GATEWAY, "probe": PROBE, "proxy": PROXY}
HUB_PROXY = {"hosts": PROXY["peer_hosts"], "peer_hosts": PROXY["hosts"], "addresses": [PROXY["peer"]]}

HUB = {
    **BRANCH,
    "side": "b",
    "links": [{**link, "local": link["peer"], "peer": link["local"]} for link in GATEWAY["links"]],
    "remote_prefixes": [],
    "proxy": HUB_PROXY,
}
