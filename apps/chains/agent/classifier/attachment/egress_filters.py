"""A tc filter on each inspected interface, which catches the inbound packets that nftables has not diverted.

Linux skips the nftables egress hook for a packet that has passed an IFB device, as shaped downloads have. Such a packet
still has one of ``DIVERSION_MARKS``. The filter makes it arrive on ``LAN_END``, which ends that exemption.
"""

import contextlib
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Final

from apps.chains.agent.classifier.attachment.programs import run
from nfvportal.agent.files import read_json, replace_json
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.bpf_ingress import has_egress_filter, remove_empty_qdisc
from nfvportal.datapath.linux.netlink import Link, Netlink
from nfvportal.datapath.linux.numbers import DIVERSION_MARKS, FILTER_HANDLES, FILTER_PRIORITY

_HANDLE: Final = FILTER_HANDLES[-1]
_FILTER: Final = f"egress priority {FILTER_PRIORITY} protocol all handle {_HANDLE:#x} bpf".split()
# Classic BPF, because u32 matches marks only in some kernels. Each line has opcode, two jumps and operand.
_HAS_MARK: Final = (
    f"{0x20} 0 0 {0xFFFFF000 + 20}",  # load SKF_AD_MARK
    f"{0x54} 0 0 {2**32 - len(DIVERSION_MARKS)}",  # and
    f"{0x15} 0 1 {DIVERSION_MARKS[0]}",  # compare
    f"{0x06} 0 0 {0xFFFFFFFF}",  # match
    f"{0x06} 0 0 0",  # no match
)


class EgressFilters:
    """The filters of one classifier. A file records their interfaces, and whether we added the qdisc there."""

    def __init__(self, state_dir: Path) -> None:
        self._record = state_dir / "egress-filters.json"
        self._targets: dict[str, int] = {}

    def ensure(self, lans: Iterable[Link], target: Link) -> dict[str, str]:
        """Add or repair the filters; return why some interfaces have none."""
        problems = {}
        for lan in lans:
            if self._targets.get(lan.name) != target.index or not has_egress_filter(lan.index, _HANDLE):
                try:
                    self._add(lan.name, target)
                except InvalidInputError as error:
                    problems[lan.name] = f"{lan.name} cannot inspect shaped downloads: {error.limit}"
        return problems

    def prune(self, netlink: Netlink, kept: Collection[str]) -> None:
        """Remove the filters of all other interfaces."""
        record = read_json(self._record, {})
        for name in record.keys() - kept:
            owns_qdisc = record.pop(name)
            if link := netlink.link(name):
                with contextlib.suppress(InvalidInputError):  # it is gone already
                    run("tc", "filter", "delete", "dev", name, *_FILTER)
                if owns_qdisc:
                    remove_empty_qdisc(link.index)
            replace_json(self._record, record)
        if not record:
            self._record.unlink(missing_ok=True)

    def _add(self, name: str, target: Link) -> None:
        qdiscs, record = run("tc", "qdisc", "show", "dev", name), read_json(self._record, {})
        if "qdisc ingress " in qdiscs:
            raise InvalidInputError("", "replace its qdisc `ingress` with `clsact`")
        lacks_qdisc = "qdisc clsact " not in qdiscs
        replace_json(self._record, record | {name: lacks_qdisc or record.get(name, False)})
        if lacks_qdisc:
            run("tc", "qdisc", "add", "dev", name, "clsact")
        program = ",".join((str(len(_HAS_MARK)), *_HAS_MARK))
        redirect = "action", "mirred", "ingress", "redirect", "dev", target.name
        run("tc", "filter", "replace", "dev", name, *_FILTER, "bytecode", program, *redirect)
        self._targets[name] = target.index
