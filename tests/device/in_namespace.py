"""Run a test's body in a process and a bed of its own, without a portal. It can add machines."""

import functools
import json
import os
import traceback
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path
from typing import Any, ParamSpec

import pytest

from nfvportal.datapath.linux.syscalls import CLONE_NEWNET, CLONE_NEWNS, CLONE_NEWUSER, unshare
from nfvportal.lab.launch import LabForbidden
from tests.bed import network
from tests.support.waiting import wait_until

P = ParamSpec("P")
# What the child says when the body found that this machine cannot run it.
SKIPPED = "skipped: "
_entered = ExitStack()


def in_namespace(body: Callable[P, None]) -> Callable[P, None]:
    """Run ``body`` in a forked child inside a new network namespace; skip where the machine forbids it."""

    @functools.wraps(body)
    def run(*args: P.args, **kwargs: P.kwargs) -> None:
        if reason := network.isolation_problem():
            pytest.skip(f"no namespaces: {reason}")
        reader, writer = os.pipe()
        pid = os.fork()
        if pid == 0:
            os.close(reader)
            os.write(writer, _failure_of(lambda: body(*args, **kwargs)).encode()[:60_000])
            os._exit(0)
        os.close(writer)
        with os.fdopen(reader) as answer:
            failure = answer.read()
        assert os.waitpid(pid, 0)[1] == 0, "the child died"
        if failure.startswith(SKIPPED):
            pytest.skip(failure.removeprefix(SKIPPED))
        if failure:
            pytest.fail(failure, pytrace=False)

    return run


def _failure_of(body: Callable[[], None]) -> str:
    """The process ends inside the bed: a body that has given up its privileges could not leave it."""
    try:
        _entered.enter_context(own_bed())
        body()
    except (pytest.skip.Exception, LabForbidden) as skipped:
        return f"{SKIPPED}{skipped}"
    except BaseException:
        return traceback.format_exc()
    return ""


def own_bed() -> AbstractContextManager[None]:
    """Return ``private_namespaces``. An ordinary user's process first becomes root of a user namespace, for good."""
    user_id, group_id = os.geteuid(), os.getegid()
    if user_id != 0:
        unshare(CLONE_NEWUSER | CLONE_NEWNET | CLONE_NEWNS)
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"0 {user_id} 1")
        Path("/proc/self/gid_map").write_text(f"0 {group_id} 1")
    return network.private_namespaces()


def ip(command: str) -> str:
    """Run ``ip`` in this namespace; return what it prints."""
    return network.ip(network.HERE, command)


def ip_json(command: str) -> list[dict[str, Any]]:
    """Return what ``ip -json`` prints."""
    found: list[dict[str, Any]] = json.loads(ip(f"-json {command}") or "[]")
    return found


def add_wire(name: str, address: str) -> None:
    """Make an interface with an address and a carrier, of which the kernel changes nothing later on.

    It notices a carrier up to a second late, and a link-local address that it makes itself is tentative for longer.
    """
    ends = (name, f"{name}-far")
    ip(f"link add {name} type veth peer name {name}-far")
    ip(f"address add {address} dev {name}")
    for number, end in enumerate(ends, start=1):
        if Path("/proc/sys/net/ipv6").exists():
            ip(f"link set {end} addrgenmode none")
            ip(f"address add fe80::f:{number}/64 dev {end} nodad")
        ip(f"link set {end} up")
    wait_until(lambda: all(_is_settled(end) for end in ends), f"{name} is up")


def _is_settled(name: str) -> bool:
    (shown,) = ip_json(f"address show {name}")
    return shown["operstate"] == "UP" and not any(info.get("tentative") for info in shown["addr_info"])
