"""Telemetry leases: agents send fast samples of an object while a page or a client asks about it."""

import logging
import time
from collections.abc import Callable, Iterable
from typing import Final

import redis

from nfvportal.portal.inventory.agent_messages import agent_tell
from nfvportal.portal.runtime.health.heartbeats import valkey

logger = logging.getLogger(__name__)
KEY: Final = "nfvportal:leases"
LEASE_S, RENEW_AFTER_S = 30, 4
# A script that polls every site gets the lower limit, and so leaves leases for pages.
MAX_LEASES, MAX_FOR_SCRIPTS = 100, 50
# Scores are the times of the last grants. Returns whether to tell the agents.
_GRANT: Final = """
local name, now, duration, renew_after, limit = ARGV[1], tonumber(ARGV[2]), ARGV[3], ARGV[4], tonumber(ARGV[5])
redis.call('ZREMRANGEBYSCORE', KEYS[1], 0, now - duration)
local granted = redis.call('ZSCORE', KEYS[1], name)
if granted and tonumber(granted) > now - renew_after then return 0 end
if not granted and redis.call('ZCARD', KEYS[1]) >= limit then return 0 end
redis.call('ZADD', KEYS[1], now, name)
return 1
"""


def lease_request(
    name: str, *, role: str, key: str, device_ids: Callable[[], Iterable[int]], is_script: bool = False
) -> None:
    """Begin or renew a lease, if there is room. Without one, the caller shows summaries.

    Args:
        name: identifies the object in the portal, and ``key`` within the agent's role.
        device_ids: returns the devices that measure it.
    """
    values = (time.time(), LEASE_S, RENEW_AFTER_S, MAX_FOR_SCRIPTS if is_script else MAX_LEASES)
    try:
        if valkey().eval(_GRANT, 1, KEY, name, *map(str, values)):
            for device_id in device_ids():
                agent_tell(device_id, "agent.lease", role=role, key=key, duration_s=LEASE_S)
    except (redis.RedisError, OSError) as error:
        logger.warning("could not request fast samples of %s: %s", name, error)
