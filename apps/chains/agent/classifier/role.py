"""Role ``chains.classifier``: sends packets along their paths and lets them out again, in order."""

import asyncio
import contextlib
import logging
import time
from collections.abc import Mapping
from typing import Any, Final

from apps.chains.agent.classifier.attachment import veths
from apps.chains.agent.classifier.attachment.checks import machine_check
from apps.chains.agent.classifier.attachment.kernel import LEASE_S, AttachmentKernel
from apps.chains.agent.classifier.attachment.link_state import LinkPropagation
from apps.chains.agent.classifier.attachment.spec import Attachment, parse_attachment, with_routed_ports
from apps.chains.agent.classifier.connections import open_connections
from apps.chains.agent.classifier.offload.leftovers import remove_leftovers
from apps.chains.agent.shared.forwarder_role import PlaneRole
from apps.chains.engine.plane.compile import CLASSIFIER
from nfvportal.agent.ports import ports_of
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.agent.standby import election_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import Link, Netlink
from nfvportal.datapath.linux.syscalls import set_interface_up
from nfvportal.datapath.linux.trace_records import Trace

logger = logging.getLogger(__name__)
LINKS_EVERY_S: Final = 0.2
REPAIR_EVERY_S: Final = 2.0


class Classifier(PlaneRole):
    """The role; see nfvportal.agent.role.LastingRole. Packets move to an active epoch when the one before is empty.

    If the spec describes an attachment point, the role also keeps the kernel in line with it, see ``attachment``, and
    its state has the key ``attachment``.
    """

    def __init__(self, context: RoleContext) -> None:
        self._kernel = AttachmentKernel(context.state_dir / "attachment.json")
        self._attachment: Attachment | None = None
        self._ports = ports_of(context)
        # The portal's spec; the same with the routed ports; and the last of those that was accepted.
        self._given: Mapping[str, Any] = {}
        self._adapted: Mapping[str, Any] = {}
        self._wanted: Mapping[str, Any] = {}
        # Name, index and MTU of the interfaces that the forwarder has open; empty while it is parked.
        self._bound: list[tuple[str, int, int]] | None = None
        self._links: dict[str, Link | None] = {}
        self._propagation: LinkPropagation | None = None
        self._election = election_of(context)
        self._error = ""
        self._is_closing = False
        # A router's first start: its forwarder may compile for minutes, and no traffic is inspected or stopped yet.
        self._is_preparing = False
        self._reported_status: dict[str, object] | None = None
        self._lock = asyncio.Lock()
        self._has_reported = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        super().__init__("classifier", CLASSIFIER, context)

    @property
    def state(self) -> dict[str, Any]:
        """The forwarder's last report, and the status of the attachment point."""
        status = self._status()
        return self._report if status is None else {**self._report, "attachment": status}

    @state.setter
    def state(self, report: dict[str, Any]) -> None:
        self._report = report
        # A forwarder that has just started reports before it has its paths.
        if report and not self._is_closing and (report.get("epochs") or not self._wanted.get("paths")):
            self._kernel.lease_until_s = time.monotonic() + LEASE_S
            self._has_reported.set()

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Make the kernel and the forwarder follow a spec. If that fails, the previous attachment point stays.

        Raises:
            InvalidInputError: a field breaks its limit, or an interface, program or privilege is missing.
            TimeoutError: the forwarder did not respond.
        """
        self._given = spec
        self._ports.watchers["classifier"] = self._follow_ports
        await self._apply_given()
        if with_routed_ports(spec, self._ports.routed) != self._adapted:
            await self._apply_given()

    async def _follow_ports(self) -> None:
        if self._is_preparing:  # ``apply`` follows them afterwards
            return
        try:
            if with_routed_ports(self._given, self._ports.routed) != self._adapted:
                await self._apply_given()
            elif self._attachment != parse_attachment(self._adapted) and self._bound:
                async with self._lock:  # the portal's own spec is being applied
                    return
        except (InvalidInputError, OSError) as error:
            logger.warning("could not follow the routed ports: %s", error)

    async def _apply_given(self) -> None:
        spec = self._adapted = with_routed_ports(self._given, self._ports.routed)
        attachment = parse_attachment(spec)
        async with self._lock:
            # A deployment waits only for the active machine, so the other one must fail closed by itself.
            is_closed = attachment is not None and attachment.has_standby and attachment.is_guarded
            blocked = attachment if is_closed and spec.get("rules") else None
            is_resumed = await self._resume()
            if not (blocked and (self._bound or is_resumed)):
                await asyncio.to_thread(self._kernel.block, blocked)
            is_routed = attachment is not None and attachment.is_routed
            self._is_preparing = is_routed and not (blocked or self._bound or self._kernel.is_in_use)
            try:
                await self._apply(spec, attachment)
            finally:
                self._is_preparing = False
                if blocked:
                    await asyncio.to_thread(
                        self._kernel.block, None if self._runs(spec, blocked) else blocked
                    )

    def _runs(self, spec: Mapping[str, Any], attachment: Attachment) -> bool:
        """Whether all networks of a spec pass some version of all its chains."""
        if not (self._bound and self._spec and self._attachment):
            return False
        has_chains = set(spec.get("active", ())) <= set(self._spec.get("active", ()))
        return has_chains and set(attachment.lans) <= set(self._attachment.lans)

    async def _apply(self, spec: Mapping[str, Any], attachment: Attachment | None) -> None:
        if attachment is not None:
            await asyncio.to_thread(_check, attachment)
        previous = self._wanted, self._attachment
        try:
            if attachment is not None and attachment != self._attachment:
                await self._rehearse(spec, attachment)
            await self._adopt(spec, attachment)
        except (InvalidInputError, OSError):
            if previous[0] and (previous[1] or attachment):
                with contextlib.suppress(InvalidInputError, OSError):
                    await self._adopt(*previous)
            raise

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the attachment point, and the rules and epochs that the forwarder follows."""
        spec, point, status = self._spec or {}, self._attachment, self._status() or {}
        return {
            "is_routed": point is not None and point.is_routed,
            "lan": point.lan if point else spec.get("ingress", ""),
            "other_lans": list(point.others) if point else [],
            "resolver_lans": list(point.resolver_lans) if point else [],
            "wan": point.wan if point else spec.get("egress", ""),
            "is_bypassing": status.get("is_bypassing", False),
            "is_running": self._is_up.is_set() and self._bound != [],
            "rules": spec.get("rules") or [],
            "return_rules": spec.get("return_rules") or [],
            "active": self._report.get("active", {}),
        }

    async def preview(self, spec: Mapping[str, Any]) -> Mapping[str, object]:
        """Return the open connections, which the portal tries on a plan."""
        if self._attachment is None or not self._attachment.is_routed:
            raise InvalidInputError("", "a transparent attachment point does not list connections")
        return await asyncio.to_thread(open_connections, self._attachment.lans)

    async def withdraw(self) -> None:
        """Restore the machine, also from what an earlier run of the agent installed."""
        self._ports.watchers.pop("classifier", None)
        async with self._lock:
            await self._tasks_end()
            self._propagation_end()
            self._wanted, self._attachment = {}, None
            await asyncio.to_thread(self._kernel.prune, None)
            await asyncio.to_thread(self._kernel.block, None)
            await super().withdraw()

    async def detach(self, *, is_certain: bool) -> None:
        """Leave the forwarder running, and the bypass off, unless a standby gateway may take over."""
        if self._attachment and (not self._bound or (self._attachment.has_standby and not is_certain)):
            await self.close()
            return
        await self._tasks_end()
        self._propagation_end()
        await super().detach(is_certain=is_certain)
        if not (self._process or self._outdated):
            self._kernel.lease_until_s = 0.0
            await self._lease_write()

    async def close(self) -> None:
        """End the forwarder. The kernel's rules stay: they now block traffic, or bypass the chain."""
        await self._tasks_end()
        self._propagation_end()
        self._is_closing, self._kernel.lease_until_s = True, 0.0
        await self._lease_write()
        await super().close()
        await asyncio.to_thread(remove_leftovers)

    async def _rehearse(self, spec: Mapping[str, Any], attachment: Attachment) -> None:
        """Let the forwarder accept a spec before the kernel is changed for it.

        A router then keeps forwarding while the forwarder's first start compiles, and when the spec is rejected.
        """
        if self._bound:
            await super().apply({**spec, "ingress": self._bound[0][0], "egress": self._bound[1][0]})
        elif attachment.is_routed and not self._kernel.is_in_use:
            await self._park(
                {**spec, "active": {}}
            )  # no epoch is reported as active before traffic reaches it

    async def _adopt(self, spec: Mapping[str, Any], attachment: Attachment | None) -> None:
        if attachment != self._attachment:
            self._propagation_end()
        self._wanted, self._attachment, self._error = spec, attachment, ""
        if attachment is None:
            await self._tasks_end()
            await super().apply(spec)
            self._bound = None
        else:
            if not self._tasks:
                self._tasks = [
                    asyncio.create_task(self._keep_repaired(), name="chains attachment"),
                    asyncio.create_task(self._keep_lease(), name="chains lease"),
                ]
            if attachment.propagates_link_state and self._propagation is None:
                self._propagation = LinkPropagation((attachment.lan, attachment.wan), time.monotonic())
            self._election_follow(attachment)
            await asyncio.to_thread(self._kernel.install, attachment)
            for name in attachment.interfaces:
                if name != self._held_down:
                    set_interface_up(name, is_up=True)
            await self._hand_over(attachment, is_new_spec=True)
        await asyncio.to_thread(self._kernel.prune, attachment)

    async def _hand_over(self, attachment: Attachment, *, is_new_spec: bool = False) -> None:
        """Give the forwarder its interfaces.

        It opens an interface only when the name changes, and a socket is unusable once its interface was down or
        deleted. So it is parked on an idle interface meanwhile, where it still accepts plans.
        """
        names = attachment.wire or (veths.INGRESS, veths.EGRESS)
        links = [link for link in _links_of(names).values() if link is not None and link.is_up]
        bound = [(link.name, link.index, link.mtu_bytes) for link in links] if len(links) == 2 else []
        if bound == self._bound and not is_new_spec:
            return
        is_stale = any(
            old != new and old[0] == new[0] for old, new in zip(self._bound or (), bound, strict=False)
        )
        if is_stale or not bound:
            await self._park(self._wanted)
        if bound:
            await super().apply({**self._wanted, "ingress": names[0], "egress": names[1]})
            self._bound = bound
            await asyncio.to_thread(self._kernel.idle_set, is_wanted=False)

    async def _park(self, spec: Mapping[str, Any]) -> None:
        await asyncio.to_thread(self._kernel.idle_set, is_wanted=True)
        await super().apply({**spec, "ingress": veths.IDLE, "egress": veths.IDLE})
        self._bound = []

    async def _keep_repaired(self) -> None:
        """Repair the kernel's state when an interface changes, and periodically."""
        repair_at_s, has_changed = 0.0, False
        while True:
            await asyncio.sleep(0 if has_changed else LINKS_EVERY_S)
            has_changed = False
            async with self._lock:
                assert self._attachment is not None
                try:
                    has_changed = self._links_follow(self._attachment) | self._election_follow(
                        self._attachment
                    )
                    if has_changed or time.monotonic() >= repair_at_s:
                        repair_at_s = time.monotonic() + REPAIR_EVERY_S
                        await self._repair(self._attachment)
                except (InvalidInputError, OSError) as error:
                    message = error.limit if isinstance(error, InvalidInputError) else repr(error)
                    if message != self._error:
                        logger.warning("could not repair the attachment point: %s", message)
                    self._error = message
                if self._status() != self._reported_status:
                    self._reported_status = self._status()
                    self._report_state()

    async def _repair(self, attachment: Attachment) -> None:
        try:
            await asyncio.to_thread(self._kernel.install, attachment)
        finally:
            await self._hand_over(attachment)
        self._error = "; ".join(self._kernel.problems)

    def _election_follow(self, attachment: Attachment) -> bool:
        """Return whether this machine has become active or idle."""
        was_active = self._kernel.is_active
        self._kernel.is_active = self._election.is_active if attachment.has_standby else True
        return self._kernel.is_active != was_active

    def _links_follow(self, attachment: Attachment) -> bool:
        """Bring recreated interfaces up and propagate link state; return whether an interface has changed."""
        before, links = self._links, _links_of(attachment.wire or (*attachment.lans, *veths.SPLICE))
        self._links = links
        for name in attachment.wire:
            link, old = links[name], before.get(name, links[name])
            if link is not None and (old is None or old.index != link.index) and name != self._held_down:
                set_interface_up(name, is_up=True)
        if self._propagation is not None:
            was_held = self._held_down
            carriers = {name: link is not None and link.has_carrier for name, link in links.items()}
            self._propagation.observe(carriers, time.monotonic())
            if (held := links.get(self._held_down)) and held.is_up:
                set_interface_up(held.name, is_up=False)
            elif was_held and not self._held_down and links[was_held]:
                set_interface_up(was_held, is_up=True)
            if was_held != self._held_down:
                return True
        return links != before

    @property
    def _held_down(self) -> str:
        return self._propagation.held_down if self._propagation is not None else ""

    def _propagation_end(self) -> None:
        if self._held_down:
            with contextlib.suppress(OSError):  # it may be gone
                set_interface_up(self._held_down, is_up=True)
        self._propagation = None

    async def _keep_lease(self) -> None:
        while True:
            await self._has_reported.wait()
            self._has_reported.clear()
            await self._lease_write()

    async def _lease_write(self) -> None:
        if self._attachment is not None and self._attachment.fails_open:
            # If the table is gone, the next repair installs it with the lease.
            with contextlib.suppress(InvalidInputError, OSError):
                await asyncio.to_thread(self._kernel.lease_write, self._attachment)

    async def _tasks_end(self) -> None:
        while self._tasks:
            await end_task(self._tasks.pop())

    def _status(self) -> dict[str, object] | None:
        if (attachment := self._attachment) is None:
            return None
        is_armed = attachment.fails_open and self._kernel.is_bypass_armed
        return {
            "mode": "routed" if attachment.is_routed else "transparent",
            "ingress": attachment.lan,
            "egress": attachment.wan,
            "is_bypass_armed": is_armed,
            "is_bypassing": is_armed and time.monotonic() >= self._kernel.lease_until_s,
            "held_down": self._held_down,
            "error": self._error,
        }


def _check(attachment: Attachment) -> None:
    with contextlib.closing(Netlink()) as netlink:
        machine_check(netlink, attachment)


def _links_of(names: tuple[str, ...]) -> dict[str, Link | None]:
    with contextlib.closing(Netlink()) as netlink:
        return {name: netlink.link(name) for name in names}
