"""Keeps kernel settings at their values. Names are paths below ``/proc/sys``, as interface names may contain dots."""

import contextlib
import logging
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux.repairs import record_check

logger = logging.getLogger(__name__)
# Settings by interface; not there on a device without IPv6.
IPV4, IPV6 = Path("/proc/sys/net/ipv4/conf"), Path("/proc/sys/net/ipv6/conf")
# By IP version. Writing one resets other settings.
FORWARDING: Final = {4: "net/ipv4/ip_forward", 6: "net/ipv6/conf/all/forwarding"}
# What the agent changes, directly or through those two, and no role restores.
MANAGED: Final = (
    *FORWARDING.values(),
    "net/ipv4/nexthop_compat_mode",
    "net/ipv4/conf/all/accept_redirects",
    "net/ipv4/conf/all/promote_secondaries",
    "net/netfilter/nf_conntrack_tcp_be_liberal",
    "net/ipv[46]/neigh/default/gc_thresh[23]",
    "net/ipv4/conf/*/forwarding",
    "net/ipv4/conf/*/rp_filter",
    "net/ipv6/conf/*/forwarding",
    "net/ipv6/conf/*/accept_ra",
)


def read_sysctl(name: str) -> str:
    """Return a setting; empty if it, or its interface, does not exist. A hub reads hundreds in each pass."""
    with contextlib.suppress(FileNotFoundError):
        descriptor = os.open(f"/proc/sys/{name}", os.O_RDONLY)
        try:
            return os.read(descriptor, 256).decode().strip()
        finally:
            os.close(descriptor)
    return ""


def ensure_sysctl(name: str, value: str) -> None:
    """Write a setting if it exists and differs. Of a list of numbers, ``value`` may give only the first ones.

    Raises:
        OSError: the kernel rejected the value.
    """
    held, wanted = read_sysctl(name).split(), value.split()
    if not held:
        return
    is_intact = held[: len(wanted)] == wanted
    if not is_intact:
        Path("/proc/sys", name).write_text(value)
    record_check(f"sysctl {name.replace('/', '.')}", value, is_intact=is_intact)


def managed_sysctls() -> dict[str, str]:
    """Return the values of ``MANAGED``, in an order in which they can be restored."""
    root = Path("/proc/sys")
    names = (str(path.relative_to(root)) for pattern in MANAGED for path in sorted(root.glob(pattern)))
    return {name: read_sysctl(name) for name in names}


def restore_sysctls(values: Mapping[str, str]) -> None:
    """Write those of these settings that still exist; errors as of ``ensure_sysctl``."""
    for name, value in values.items():
        ensure_sysctl(name, value)


def forward_ipv4(interfaces: Iterable[str]) -> None:
    """Let the kernel forward, also from these interfaces, and replace nexthops without announcing every route."""
    settings = {"ip_forward": "1", "nexthop_compat_mode": "0"} | {
        f"conf/{name}/forwarding": "1" for name in interfaces
    }
    for name, value in settings.items():
        try:
            ensure_sysctl(f"net/ipv4/{name}", value)
        except OSError as error:  # read-only in some containers
            logger.warning("could not set %s: %s", name, error)


def forward_ipv6() -> None:
    """Let the kernel forward IPv6. That alone would make it deaf to its providers' routers, and lose the way out."""
    if (IPV6 / "all/forwarding").read_text().strip() == "0":
        for path in IPV6.glob("*/accept_ra"):
            if path.read_text().strip() == "1":
                path.write_text("2")
    ensure_sysctl("net/ipv6/conf/all/forwarding", "1")


def loosen_filters(interfaces: Iterable[str]) -> None:
    """Let packets come by these interfaces although their answers take another, where a strict filter forbids that.

    The two gateways of a pair do not always use the same link, and copies come by a second one. Of an interface's
    ``rp_filter`` and that of ``all`` the larger counts: 1 is strict, 2 loose (RFC 3704).
    """
    of_all = read_sysctl("net/ipv4/conf/all/rp_filter")
    for name in interfaces:
        if own := read_sysctl(f"net/ipv4/conf/{name}/rp_filter"):
            is_strict = max(of_all, own) == "1"
            if is_strict:
                (IPV4 / name / "rp_filter").write_text("2")
            record_check(f"sysctl net.ipv4.conf.{name}.rp_filter", "not strict", is_intact=not is_strict)
