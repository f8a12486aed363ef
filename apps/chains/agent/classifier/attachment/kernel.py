"""Makes the kernel match an attachment point, and undoes that.

What is installed outlives the agent: that keeps a router closed, or opens the bypass. A file records that something was
installed and the settings that interfaces had before, so that a later run of the agent can restore them.
"""

import contextlib
import threading
import time
from pathlib import Path
from typing import Any, Final

from apps.chains.agent.classifier.attachment import rules, veths
from apps.chains.agent.classifier.attachment.checks import interfaces_check
from apps.chains.agent.classifier.attachment.egress_filters import EgressFilters
from apps.chains.agent.classifier.attachment.lease_keeper import renewal_store
from apps.chains.agent.classifier.attachment.programs import reported, run
from apps.chains.agent.classifier.attachment.public_addresses import public_addresses_ensure
from apps.chains.agent.classifier.attachment.spec import Attachment
from apps.chains.agent.shared.interfaces import unfitness
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.guard import Guard
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import Link, Netlink
from nfvportal.datapath.linux.nft_state import named_counters
from nfvportal.datapath.linux.nftables import NftTable, has_table
from nfvportal.datapath.linux.syscalls import offloads_on
from nfvportal.datapath.linux.sysctls import read_sysctl

# The forwarder reports once a second. One late report must not open the bypass.
LEASE_S: Final = 2.5
# Longer than the delay of the alarm.
MISSED_REPORTED_S: Final = 120.0


class AttachmentKernel:
    """The kernel state of one classifier. Methods block; only ``lease_write`` may run in parallel with another.

    They raise ``InvalidInputError`` when an interface is unfit or a command fails, and ``OSError`` when an interface
    disappears meanwhile or the record cannot be written.

    Attributes:
        lease_until_s: monotonic time until which the forwarder counts as working.
        is_bypass_armed: whether the fail-open rules were in the kernel at the last check.
        is_active: as in ``nfvportal.agent.standby.Election``.
    """

    def __init__(self, record_path: Path) -> None:
        self.lease_until_s = 0.0
        self.is_bypass_armed = False
        self._problems: list[str] = []
        self._filters = EgressFilters(record_path.parent)
        self._counter = self._missed_count = 0
        self._missed_until_s = 0.0
        self.is_active: bool | None = True
        self._path = record_path
        # The thread of a cancelled renewal goes on, and must not overtake the write that ends the lease.
        self._leasing = threading.Lock()
        self._table, self._block = NftTable(rules.TABLE), NftTable(rules.BLOCK_TABLE)
        self._guard = Guard(record_path.parent, "chain")
        # What the tables were last made from.
        self._source: object = None

    @property
    def is_in_use(self) -> bool:
        """Whether this or an earlier run of the agent has installed an attachment point."""
        return self._path.exists()

    @property
    def problems(self) -> list[str]:
        """What did not work at the last ``install``, although the rest did."""
        missed = (
            f"dropped {self._missed_count} packets that had missed the classifier: remove your own tc or netdev "
            "rules that redirect or mark packets on its LAN interfaces"
        )
        return self._problems + [missed] * (time.monotonic() < self._missed_until_s)

    def install(self, attachment: Attachment) -> None:
        """Add or repair what an attachment point needs. Changes nothing when all is in place."""
        with contextlib.closing(Netlink()) as netlink:
            try:
                interfaces_check(netlink, attachment)
                links = {name: _link(netlink, name) for name in attachment.interfaces}
                self._record_extend(attachment, links)
                self._problems, unfiltered = [], list[str]()
                if attachment.is_routed:
                    others = self._others(netlink, attachment)
                    veths.splice_ensure(netlink, links[attachment.lan], list(others.values()))
                    links |= others | {name: _link(netlink, name) for name in veths.SPLICE}
                    unfiltered = self._filters_ensure(netlink, attachment, links)
                    self._count_missed()
                self._tables_ensure(attachment, links, unfiltered)
            except (InvalidInputError, OSError):
                self.is_bypass_armed = False
                raise
        self.is_bypass_armed = attachment.fails_open
        self._renewal_ensure(attachment)
        self._guard_ensure(attachment)
        for name in attachment.promiscuous:
            if not links[name].is_promiscuous:
                run("ip", "link", "set", "dev", name, "promisc", "on")
        # No route can be added over an interface that is down.
        if attachment.public_addresses and links[attachment.lan].is_up and self.is_active is not None:
            public_addresses_ensure(attachment, is_active=self.is_active)

    def block(self, attachment: Attachment | None) -> None:
        """Stop the traffic of an attachment point's networks, also after a boot; ``None`` ends that."""
        with reported():
            self._block.ensure(rules.block_of(attachment) if attachment else "")
        if attachment:
            self._guard_ensure(attachment)

    def _others(self, netlink: Netlink, attachment: Attachment) -> dict[str, Link]:
        """Return the further LAN interfaces that can be attached. One that is missing must not stop the rest."""
        links = {name: netlink.link(name) for name in attachment.others}
        problems = {name: unfitness(name, link) for name, link in links.items()}
        self._problems += [each for each in problems.values() if each]
        return {name: link for name, link in links.items() if link and not problems[name]}

    def _filters_ensure(self, netlink: Netlink, attachment: Attachment, links: dict[str, Link]) -> list[str]:
        """Return the interfaces whose filter is missing, if this machine has an IFB device."""
        lans = (links[name] for name in attachment.lans if name in links)
        failed = self._filters.ensure(lans, links[veths.LAN_END])
        self._problems += failed.values()
        return list(failed) if failed and any(each.kind == "ifb" for each in netlink.links().values()) else []

    def _count_missed(self) -> None:
        before, self._counter = self._counter, named_counters(rules.TABLE)[rules.MISSED_COUNTER]
        if self._source and self._counter > before:
            self._missed_count += self._counter - before
            self._missed_until_s = time.monotonic() + MISSED_REPORTED_S

    def prune(self, attachment: Attachment | None) -> None:
        """Remove what earlier attachment points needed and this one does not; with ``None``, everything."""
        self._renewal_ensure(attachment)
        self._guard_ensure(attachment)
        if attachment is None:
            self.idle_set(is_wanted=False)
        if not self.is_in_use:
            return
        record = self._record()
        if record["has_tables"] and not (attachment and attachment.has_rules):
            with reported():
                self._table.install("")
            record["has_tables"], self._source, self.is_bypass_armed = False, None, False
        if not (attachment and attachment.public_addresses):
            public_addresses_ensure(None)
        with contextlib.closing(Netlink()) as netlink:
            self._filters.prune(netlink, attachment.lans if attachment and attachment.is_routed else ())
            if not (attachment and attachment.is_routed):
                veths.pairs_delete(netlink, *veths.SPLICE)
            for name in record["was_promiscuous"].keys() - (attachment.promiscuous if attachment else ()):
                if not record["was_promiscuous"].pop(name) and netlink.link(name):
                    run("ip", "link", "set", "dev", name, "promisc", "off")
        # Release 0.5.0 turned them off.
        for name in list(record["offloads"]):
            offloads_on(name, record["offloads"].pop(name))
        if attachment is None:
            self._path.unlink()
        elif record != self._record():
            replace_json(self._path, record)

    def idle_set(self, *, is_wanted: bool) -> None:
        """Create or delete the interface ``veths.IDLE``."""
        with contextlib.closing(Netlink()) as netlink:
            if is_wanted:
                veths.idle_ensure(netlink)
            else:
                veths.pairs_delete(netlink, veths.IDLE)

    def lease_write(self, attachment: Attachment) -> None:
        """Keep the bypass off until ``lease_until_s``."""
        with self._leasing:
            run("nft", "-f", "-", text=self._lease(attachment))

    def _renewal_ensure(self, attachment: Attachment | None) -> None:
        commands = rules.lease_of(attachment, LEASE_S) if attachment and attachment.fails_open else ""
        renewal_store(self._path.parent, commands)

    def _guard_ensure(self, attachment: Attachment | None) -> None:
        is_guarded = attachment is not None and attachment.is_guarded
        self._guard.ensure(rules.guard_of(attachment, self._guard.table) if attachment and is_guarded else "")

    def _lease(self, attachment: Attachment) -> str:
        return rules.lease_of(attachment, self.lease_until_s - time.monotonic())

    def _record(self) -> dict[str, Any]:
        record: dict[str, Any] = read_json(
            self._path, {"has_tables": False, "was_promiscuous": {}, "offloads": {}}
        )
        return record

    def _record_extend(self, attachment: Attachment, links: dict[str, Link]) -> None:
        record = self._record()
        record["has_tables"] |= attachment.has_rules
        for name in attachment.promiscuous:
            record["was_promiscuous"].setdefault(name, links[name].is_promiscuous)
        if record != self._record() or not self.is_in_use:
            replace_json(self._path, record)

    def _tables_ensure(self, attachment: Attachment, links: dict[str, Link], unfiltered: list[str]) -> None:
        """Replace the tables in one transaction if they differ; rules refer to interfaces by index."""
        bridged = [name for name, link in links.items() if link.kind == "bridge" and _filters_bridges()]
        macs = {name: link.mac for name, link in links.items()}
        tables = rules.tables_of(attachment, macs, unfiltered=unfiltered, bridged=bridged)
        source = (tables, [link.index for link in links.values()])
        if not tables or (source == self._source and self._table.is_intact()):
            return
        lease = self._lease(attachment) if attachment.fails_open else ""
        with reported():
            if attachment.is_guarded and not has_table(rules.TABLE):
                # Otherwise the witness would vouch for a packet that arrived just before the diversion began.
                self._table.install(tables["netdev"])
            self._table.install("".join(tables.values()) + lease)
        self._source = source
        # A packet that was between two hooks during the replacement is no fault.
        self._counter = named_counters(rules.TABLE)[rules.MISSED_COUNTER]


def _filters_bridges() -> bool:
    return any(read_sysctl(f"net/bridge/bridge-nf-call-{each}") == "1" for each in ("iptables", "ip6tables"))


def _link(netlink: Netlink, name: str) -> Link:
    if (link := netlink.link(name)) is None:
        raise InvalidInputError("", f"{name} does not exist")
    return link
