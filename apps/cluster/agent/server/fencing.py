"""Keeps a member stopped once its cluster has been restored without it.

Two old members that return would otherwise form a majority again, and serve old data beside the restored cluster.
Their agents may not reach the portal, so they ask the other members.
"""

import re
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Final

from apps.cluster.agent.drivers.values import RefusedError
from apps.cluster.agent.server.etcd_admin import EtcdAdmin
from apps.cluster.agent.server.spec import ServerSpec

FENCED: Final = "the cluster was restored from a snapshot, so this member stays stopped until it is replaced"


def is_fenced(spec: ServerSpec, folder: Path, tls: ssl.SSLContext) -> bool:
    """Return whether another member belongs to a later restore. Once seen, that is remembered."""

    def restore_count(address: str) -> int:
        with suppress(RefusedError):
            for word in EtcdAdmin(spec, address, tls).command_line():
                if found := re.fullmatch(rf"--initial-cluster-token={re.escape(spec.token)}\.(\d+)", word):
                    return int(found[1])
        return 0

    marker, others = folder / "fenced", {*spec.members.values()} - {spec.address}
    if not marker.exists():
        with ThreadPoolExecutor() as pool:
            if max(pool.map(restore_count, others), default=0) > spec.restore_count:
                marker.touch()
    return marker.exists()
