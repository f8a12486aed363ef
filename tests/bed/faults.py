"""Faults of networks and of the portal. Each is a context, and is cleared at its end."""

import contextlib
import os
import re
import signal
from collections.abc import Iterator

from tests.bed.network import inside, ip, nft
from tests.bed.processes import run


@contextlib.contextmanager
def dropped(name: str, family: str, hook: str, *rules: str) -> Iterator[None]:
    """Drop the packets that match any of some rules of nftables."""
    table = f"{family} bed_cut"
    chain = f"{table} cut"
    commands = [f"add table {table}", f"add chain {chain} {{ type filter hook {hook} priority 0; }}"]
    run(*inside(name, "nft", "; ".join([*commands, *(f"add rule {chain} {rule} drop" for rule in rules)])))
    try:
        yield
    finally:
        run(*inside(name, "nft", "delete", "table", *table.split()))


@contextlib.contextmanager
def unplugged(name: str, port: str) -> Iterator[None]:
    """Take the carrier of a port away."""
    ip(name, f"link set {port} down")
    try:
        yield
    finally:
        ip(name, f"link set {port} up")


def black_hole(provider):
    """Drop everything that a provider forwards, while the carrier stays up."""
    return dropped(provider, "inet", "forward", "")


@contextlib.contextmanager
def without_management(machine: str) -> Iterator[None]:
    """Pull the cable between a machine and the portal, at the portal's end."""
    run("ip", "link", "set", "dev", machine, "down")
    try:
        yield
    finally:
        run("ip", "link", "set", "dev", machine, "up")


@contextlib.contextmanager
def portal_frozen(portal):
    """Freeze every process of a portal, parents first."""
    with contextlib.ExitStack() as stack:
        pids = [portal.process.pid]
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
                stack.callback(os.kill, pid, signal.SIGCONT)
            pids += map(int, run("ps", "-o", "pid=", "--ppid", str(pid), may_fail=True).split())
        yield


@contextlib.contextmanager
def cut(name: str, port: str, match: str = "") -> Iterator[None]:
    """Drop what passes a port in either direction, or only what matches. The carrier stays up."""
    table = f"inet cut_{port}"
    chains = (
        f"chain {hook} {{ type filter hook {hook} priority 0; {key} {port} {match} drop; }};"
        for hook, key in (("prerouting", "iifname"), ("postrouting", "oifname"))
    )
    nft(name, f"table {table} {{ {' '.join(chains)} }}")
    try:
        yield
    finally:
        nft(name, f"delete table {table}")


@contextlib.contextmanager
def foreign_rule(name: str, hook: str, rule: str):
    """Add an IPv4 rule at a hook, or at ``dnat``. Yield a function that returns its counter of packets."""
    kind = "nat hook prerouting priority dstnat" if hook == "dnat" else f"filter hook {hook} priority -200"
    nft(name, f"table ip own_{hook} {{ chain own {{ type {kind}; {rule}; }}; }}")
    try:
        yield lambda: int(re.findall(r"packets (\d+)", nft(name, f"list table ip own_{hook}"))[0])
    finally:
        nft(name, f"delete table ip own_{hook}")
