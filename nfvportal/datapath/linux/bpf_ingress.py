"""Runs a BPF program first on all that arrives at an interface, or leaves by it, while this process lives.

A tcx link does exactly that. Kernels without tcx get a classic tc filter, which outlives its process. So the filter
only makes a tail call through a program array, and the kernel empties that array when the process ends: a filter that
is left behind passes every packet on unchanged.
"""

import errno
import os
import socket
import struct
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import Final, NamedTuple

from nfvportal.datapath.linux import bpf, netlink
from nfvportal.datapath.linux import bpf_code as op
from nfvportal.datapath.linux.netlink import GONE, Netlink, iter_attributes, pack_attribute, pack_message
from nfvportal.datapath.linux.numbers import FILTER_HANDLES, FILTER_PRIORITY

# linux/rtnetlink.h, linux/pkt_sched.h, linux/pkt_cls.h and linux/bpf.h.
_DELQDISC, _NEWTFILTER, _DELTFILTER, _GETTFILTER = 37, 44, 45, 46
_CREATE: Final = netlink.NLM_CREATE | 0x200  # NLM_F_EXCL
_LINK_AND_TC_GROUPS: Final = 0x1 | 0x8
# The kinds ``ingress`` and ``clsact`` have the same place, and both take filters for the parent ``_INGRESS``.
_QDISC_HANDLE, _QDISC_PARENT, _INGRESS, _EGRESS = 0xFFFF0000, 0xFFFFFFF1, 0xFFFFFFF2, 0xFFFFFFF3
_BPF_FD, _BPF_NAME, _BPF_FLAGS, _DIRECT_ACTION = 6, 7, 8, 1
_TAIL_CALL, _NEXT_FILTER = 12, -1
_TCMSG: Final = struct.Struct("=4xiIII")
# Our filters' priority and protocol, ETH_P_ALL.
_INFO: Final = FILTER_PRIORITY << 16 | socket.htons(3)
# A filter's name records for later processes whether we added its qdisc.
_NAME, _NAME_WITH_QDISC = b"nfvportal\0", b"nfvportal-owns-qdisc\0"


class _Filter(NamedTuple):
    handle: int
    info: int
    kind: bytes
    name: bytes
    parent: int

    @property
    def is_ours(self) -> bool:
        return self.handle in FILTER_HANDLES and self.name in (_NAME, _NAME_WITH_QDISC)


class _Filters(Netlink):
    """The classic filters of interfaces, which are given by index."""

    def interfaces(self) -> list[int]:
        """Return those that have a qdisc for ingress filters."""
        return [qdisc.oif for qdisc in self.qdiscs() if qdisc.parent == _QDISC_PARENT]

    def of(self, interface: int, parent: int = _INGRESS) -> list[_Filter]:
        found = []
        for payload in self._dump(_GETTFILTER, _NEWTFILTER, _TCMSG.pack(interface, 0, parent, 0)):
            _, handle, _, info = _TCMSG.unpack_from(payload)
            attributes = dict(iter_attributes(payload[_TCMSG.size :]))
            options = dict(iter_attributes(attributes.get(netlink.TCA_OPTIONS, b"")))
            found.append(
                _Filter(handle, info, attributes[netlink.TCA_KIND], options.get(_BPF_NAME, b""), parent)
            )
        return found

    def add(self, interface: int, program: int, parent: int) -> _Filter:
        """Add a filter before all others, and a qdisc if there is none."""
        name, others = socket.if_indextoname(interface), self.of(interface, parent)
        # Filters share a priority only if kind and protocol are equal. A later priority may never see the packet.
        if any(
            one.info >> 16 == FILTER_PRIORITY and (one.info, one.kind) != (_INFO, b"bpf\0") for one in others
        ):
            advice = f"give the tc ingress filters of {name} a priority above {FILTER_PRIORITY}"
            raise OSError(errno.EBUSY, f"{advice}, then restart the agent")
        handle = min(set(FILTER_HANDLES) - {one.handle for one in others}, default=FILTER_HANDLES[0])
        has_qdisc = interface in self.interfaces()
        added = _Filter(handle, _INFO, b"bpf\0", _NAME if has_qdisc else _NAME_WITH_QDISC, parent)
        options = (
            pack_attribute(_BPF_FD, struct.pack("=I", program))
            + pack_attribute(_BPF_NAME, added.name)
            + pack_attribute(_BPF_FLAGS, struct.pack("=I", _DIRECT_ACTION))
        )
        qdisc = _pack_qdisc(netlink.RTM_NEWQDISC, _CREATE, interface)
        request = _pack_filter(_NEWTFILTER, _CREATE, interface, added, options)
        # One system call, so that no crash leaves a qdisc without the record of its owner.
        answers = self.send([request] if has_qdisc else [qdisc, request])
        if answers[-1]:
            if not has_qdisc and not answers[0]:
                self.remove_empty_qdisc(interface)
            reason = os.strerror(answers[0] or answers[-1])
            raise OSError(f"the kernel has no tcx, and refused a tc filter on {name}: {reason}")
        return added

    def remove(self, interface: int, ours: Sequence[_Filter]) -> None:
        """Remove these filters if they still exist, and a qdisc that we added unless others use it."""
        parents = {one.parent for one in ours}
        present = [one for parent in parents for one in self.of(interface, parent) if one in ours]
        self.send_all([_pack_filter(_DELTFILTER, 0, interface, one) for one in present], ignore=GONE)
        if any(one.name == _NAME_WITH_QDISC for one in present):
            self.remove_empty_qdisc(interface)

    def remove_empty_qdisc(self, interface: int) -> None:
        if not self.of(interface) and not self.of(interface, _EGRESS):
            self.send_all([_pack_qdisc(_DELQDISC, 0, interface)], ignore=GONE)


class _ClassicFilter:
    """One of our filters. It is looked up only after a notification, because that waits for the kernel's RTNL lock."""

    def __init__(self, interface: int, program: int, parent: int, resources: ExitStack) -> None:
        self._interface, self._is_attached = interface, True
        self._notifications = resources.enter_context(
            socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
        )
        self._notifications.bind((0, _LINK_AND_TC_GROUPS))
        array = resources.enter_context(closing(bpf.program_array("nfv_program")))
        array.set(bytes(4), struct.pack("=I", program))
        code = op.Code()
        code.load_map(2, array.descriptor)
        code.do(op.SET, 3, value=0)
        code.call(_TAIL_CALL)
        code.leave(_NEXT_FILTER)
        caller = bpf.load_program(bpf.TYPE_CLASSIFIER, "nfv_caller", code.instructions())
        resources.callback(os.close, caller)
        self._filters = resources.enter_context(_Filters())
        self._filter = self._filters.add(interface, caller, parent)
        resources.callback(self._filters.remove, interface, [self._filter])

    def is_attached(self) -> bool:
        if self._was_notified():
            self._is_attached = self._filter in self._filters.of(self._interface, self._filter.parent)
        return self._is_attached

    def _was_notified(self) -> bool:
        """Read all notifications. Those of links, qdiscs and filters have the interface at the same offset."""
        was_notified = False
        while True:
            try:
                messages = netlink.iter_messages(self._notifications.recv(netlink.RECEIVE_BYTES))
                was_notified |= any(
                    struct.unpack_from("=4xi", body)[0] == self._interface for *_, body in messages
                )
            except BlockingIOError:
                return was_notified
            except OSError:  # some were lost
                return True


@contextmanager
def attached(
    interface: int, name: str, instructions: Sequence[bpf.Instruction], *, is_egress: bool = False
) -> Iterator[Callable[[], bool]]:
    """Load and attach a tc program. Yield a cheap check of whether it is still attached.

    Raises:
        OSError: the kernel refused, or another classic filter has the first priority.
    """
    with ExitStack() as resources:
        program = bpf.load_program(bpf.TYPE_CLASSIFIER, name, instructions)
        resources.callback(os.close, program)
        is_attached: Callable[[], bool]
        try:
            link = (bpf.attach_to_egress if is_egress else bpf.attach_to_ingress)(interface, program)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            parent = _EGRESS if is_egress else _INGRESS
            is_attached = _ClassicFilter(interface, program, parent, resources).is_attached
        else:
            resources.callback(os.close, link)
            is_attached = partial(bpf.is_attached, link)
        yield is_attached


def remove_filters(is_chosen: Callable[[int], bool] = lambda _: True) -> None:
    """Remove the classic ingress filters that ``attached`` added to some interfaces in any process, and their qdiscs.

    Raises:
        OSError: the kernel refused.
    """
    with _Filters() as filters:
        for interface in filter(is_chosen, filters.interfaces()):
            filters.remove(interface, [one for one in filters.of(interface) if one.is_ours])


def has_egress_filter(interface: int, handle: int) -> bool:
    """Whether an interface has an egress filter with our priority and this handle."""
    with _Filters() as filters:
        return any((one.handle, one.info) == (handle, _INFO) for one in filters.of(interface, _EGRESS))


def remove_empty_qdisc(interface: int) -> None:
    """Remove an interface's ``clsact`` qdisc, unless it has a filter."""
    with _Filters() as filters:
        filters.remove_empty_qdisc(interface)


def _pack_qdisc(kind: int, flags: int, interface: int) -> bytes:
    header = _TCMSG.pack(interface, _QDISC_HANDLE, _QDISC_PARENT, 0)
    return pack_message(kind, netlink.NLM_ACK | flags, header + pack_attribute(netlink.TCA_KIND, b"clsact\0"))


def _pack_filter(kind: int, flags: int, interface: int, one: _Filter, options: bytes = b"") -> bytes:
    payload = _TCMSG.pack(interface, one.handle, one.parent, one.info) + pack_attribute(
        netlink.TCA_KIND, one.kind
    )
    if options:
        payload += pack_attribute(netlink.TCA_OPTIONS, options)
    return pack_message(kind, netlink.NLM_ACK | flags, payload)
