"""Which instance of an appliance carries its traffic. The choice stays until that instance fails: it has the state."""

import json
from collections.abc import Sequence
from typing import Final
from weakref import WeakValueDictionary

from apps.chains.agent.shared.interfaces import keep_stack_off, unfitness
from apps.chains.formats.device_spec import ApplianceSpec
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.netlink import Link, Netlink
from nfvportal.datapath.linux.syscalls import set_interface_up

# Probes in a row after which an instance has failed, and after which it has recovered.
MISSES_MAX, PASSES_MIN = 5, 4
RECHECK_S: Final = 5.0
_STACKED: Final = ("vlan", "macvlan", "macvtap", "ipvlan")


class InstanceHealth:
    """One instance.

    Attributes:
        indexes: of its interfaces; empty while they cannot be used, and ``unfit`` says why.
        problem: why it has failed; empty if it has not, or not yet.
        has_passed: whether it was ever healthy.
    """

    def __init__(self, spec: ApplianceSpec) -> None:
        self.spec, self.unfit, self.problem, self.has_passed = spec, "", "", False
        self.indexes: tuple[int, ...] = ()
        self._streak = 0  # of passes, or below 0 of misses
        self._claimed: tuple[int, ...] = ()
        self._recheck_at_s, self._without_carrier = 0.0, ""

    def check_links(self, netlink: Netlink, fabric: str, now_s: float) -> None:
        """Follow its interfaces, which a virtual machine recreates at each start."""
        names = self.spec.interfaces
        links = [link for name in names if (link := netlink.link(name))]
        indexes = tuple(link.index for link in links)
        if (
            indexes != self._claimed
            or len(links) < len(names)
            or (self.unfit and now_s >= self._recheck_at_s)
        ):
            self._claimed, self._recheck_at_s = indexes, now_s + RECHECK_S
            self.unfit = next(filter(None, (_claim(name, netlink.link(name), fabric) for name in names)), "")
        self.indexes = () if self.unfit else indexes
        self._without_carrier = next((link.name for link in links if not link.has_carrier), "")
        if self.unfit:
            self.problem, self._streak = self.unfit, 0
        elif self.spec.probe == "carrier":
            self.note(has_passed=not self._without_carrier)

    def note(self, *, has_passed: bool) -> None:
        """Count the result of one probe."""
        self._streak = max(self._streak, 0) + 1 if has_passed else min(self._streak, 0) - 1
        if self._streak >= (PASSES_MIN if self.has_passed else 1):
            self.problem, self.has_passed = "", True
        elif self._streak <= -MISSES_MAX:
            lan, wan = self.spec.interfaces
            lost = f"the {self.spec.probe} probe does not pass from {lan} to {wan}"
            self.problem = f"{self._without_carrier} has no carrier" if self._without_carrier else lost


class ApplianceHealth:
    """All instances on this server. ``active``: the one in use, if any is left."""

    def __init__(self, specs: Sequence[ApplianceSpec]) -> None:
        self.instances = list(map(InstanceHealth, specs))
        self.active: InstanceHealth | None = None
        self._checked_s = 0.0

    def check(self, fabric: str, now_s: float) -> None:
        """Look at the interfaces, and choose again."""
        if now_s != self._checked_s:  # several hosts may ask
            self._checked_s = now_s
            with Netlink() as netlink:
                for instance in self.instances:
                    instance.check_links(netlink, fabric, now_s)
        self.choose()

    def choose(self) -> None:
        """Replace the active instance if it has failed. Until the first probes are back, that is the first one."""
        if self.active is None or self.active.problem:
            left = [one for one in self.instances if not one.problem]
            self.active = min(left, key=lambda one: (not one.has_passed, one.spec.is_draining), default=None)


_known: "WeakValueDictionary[tuple[ApplianceSpec, ...], ApplianceHealth]" = WeakValueDictionary()


def health_of(specs: tuple[ApplianceSpec, ...]) -> ApplianceHealth:
    """Return the state that all hosts of these instances share, so that directions and epochs choose alike."""
    return _known.setdefault(specs, ApplianceHealth(specs))


def _claim(name: str, link: Link | None, fabric: str) -> str:
    """Bring an interface up, and keep the server's own stack off it; return why that is not allowed."""
    try:
        if problem := unfitness(name, link) or _own_use(name, fabric):
            return problem
        keep_stack_off(name)
        set_interface_up(name, is_up=True)
    except OSError as error:
        return f"{name} cannot be used: {error}"
    return ""


def _own_use(name: str, fabric: str) -> str:
    if name in (fabric, "fabric") or name.startswith(("nfv-", "nfvc-")):
        return f"{name} is used by the agent itself"
    for row in json.loads(run_command(["ip", "-json", "-details", "address"])):
        if row.get("link") == name and row.get("linkinfo", {}).get("info_kind") in _STACKED:
            return f"{name} carries the server's interface {row['ifname']}"
        for info in row.get("addr_info", ()) if row.get("ifname") == name else ():
            if info.get("family") == "inet" or info.get("scope") != "link":
                return f"{name} has the server's address {info.get('local')}; use an interface without one"
    return ""
