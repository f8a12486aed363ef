"""Connects a row to a running program's namespace (``programs/namespace``), beside the proxy.

    row --- steered -> in | program | out -> steered --- row --- unsteered -> exit

All that an inline program sends goes to the row, which checks it outside the program's reach. What is not the row's
returns to the proxy by the second pair.
"""

import os
import socket
from collections.abc import Callable
from contextlib import ExitStack
from typing import Final

from apps.chains.agent.hosts.stages import links
from apps.chains.agent.hosts.stages import tc_code as tc
from nfvportal.datapath.linux import bpf_code as op
from nfvportal.datapath.linux.bpf import Instruction
from nfvportal.datapath.linux.bpf_code import Code
from nfvportal.datapath.linux.bpf_ingress import attached
from nfvportal.datapath.linux.syscalls import inside_network

_STEERED, _UNSTEERED = "steered", "unsteered"
# Within a passive program's namespace: a copy that its bridge must not forward to the proxy.
_COPY_MARK: Final = 1


class ProgramLink:
    """``target``: the index of the interface to and from the program; ``others``: that of the one to its proxy.

    Raises:
        OSError: the kernel refuses, or the program's process has ended.
    """

    def __init__(
        self, stage: str, nf_index: int, pid: int, resources: ExitStack, *, is_passive: bool
    ) -> None:
        self._is_passive, self._resources = is_passive, resources
        self._namespace = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC)
        resources.callback(os.close, self._namespace)
        self._peers = {f"{stage}s{nf_index:02x}": _STEERED} | (
            {} if is_passive else {f"{stage}u{nf_index:02x}": _UNSTEERED}
        )
        resources.callback(links.pairs_delete, self._peers)
        links.pairs_create(self._peers, pid)
        indexes = list(map(socket.if_nametoindex, self._peers))
        self.target, self.others = indexes[0], indexes[-1]

    def start(self) -> list[Callable[[], bool]]:
        """Let packets pass, once an inline program's merge is attached. Return the checks of what this attaches."""
        attach = self._resources.enter_context
        check = attach(attached(self.others, "nfv_drop", _dropping()))
        links.bring_up(self._peers)
        with inside_network(self._namespace):
            index = socket.if_nametoindex
            links.bring_up(self._peers.values())
            links.wait_until_running(self._peers.values())
            mark = _COPY_MARK if self._is_passive else 0
            attach(attached(index(_STEERED), "nfv_in", _passing(index("in"), tc.TO_INGRESS, mark)))
            if self._is_passive:
                attach(attached(index("in"), "nfv_copies", _dropping(_COPY_MARK)))
            else:
                attach(attached(index(_UNSTEERED), "nfv_exit", _passing(index("exit"), tc.TO_INGRESS)))
        links.wait_until_running(self._peers)
        if not self._is_passive:
            with inside_network(self._namespace):
                attach(attached(index("out"), "nfv_out", _passing(index(_STEERED)), is_egress=True))
        return [check]


def _passing(interface: int, flags: int = 0, mark: int = 0) -> list[Instruction]:
    code = Code()
    code.do(op.SET, 2, value=mark)
    code.do(op.STORE_32, 1, 2, tc.MARK)
    tc.redirect(code, interface, flags)
    return code.instructions()


def _dropping(mark: int = 0) -> list[Instruction]:
    """Return a program that drops the frames with a mark; without one, all."""
    code = Code()
    if mark:
        code.do(op.LOAD_32, 1, 1, tc.MARK)
        code.jump_if(op.IF_EQUAL, 1, "drop", value=mark)
        code.leave(tc.NEXT_PROGRAM)
        code.place("drop")
    code.leave(tc.DROP)
    return code.instructions()
