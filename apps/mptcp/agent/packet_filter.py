"""Programs of classic BPF that sample and cut packets in the kernel: what is not wanted costs no copy and no wake-up.

They run on packets that start with their IP header, so they fit any interface.
"""

from typing import Final

from nfvportal.datapath.plane.packet_filter import Op, Step, assembled

SNAPLEN_MAX: Final = 65_535
_TCP: Final = 6
_FIN_SYN_RST: Final = 0x07
_MPTCP_KIND: Final = 30
# 40 bytes of options; the last two cannot start an option of MPTCP, and the shortest step is one byte (a no-operation).
_OPTION_STEPS: Final = 38
_OPTIONS_END: Final = 0  # scratch memory


def sampling_program(sampling_ratio: float, snaplen: int, *, mptcp_only: bool) -> bytes:
    """Return a filter that keeps TCP packets at random, cut to ``snaplen`` bytes from the IP header on.

    The draw comes first, so that packets which are not sampled cost three instructions. Not seen: IPv6 with extension
    headers, what is inside tunnels, and later fragments, which hold no TCP header.

    Args:
        sampling_ratio: share of packets to keep, above 0, at most 1; exact to 2^-32.
        snaplen: 1 to 65535 bytes.
        mptcp_only: keep only what makes a record: an MPTCP option anywhere in the TCP options, or SYN, FIN or RST.
    """
    assert 0 < sampling_ratio <= 1
    assert 0 < snaplen <= SNAPLEN_MAX
    steps: list[Step] = []
    if sampling_ratio < 1:
        threshold = max(1, round(sampling_ratio * (1 << 32)))
        steps += [Step(Op.LOAD, Op.RANDOM), Step(Op.IF_AT_LEAST, min(threshold, (1 << 32) - 1), "none", "")]
    steps += _tcp_steps()
    steps += _option_steps(snaplen) if mptcp_only else [Step(Op.RETURN, snaplen)]
    return assembled(steps)


def cut_program(snaplen: int) -> bytes:
    """Return a filter that keeps every packet, cut to ``snaplen`` bytes."""
    return assembled([Step(Op.RETURN, snaplen)])


def _tcp_steps() -> list[Step]:
    """Leave the offset of the TCP header in X; nothing but TCP over IPv4 and IPv6 passes."""
    return [
        Step(Op.LOAD_BYTE, 0),
        Step(Op.SHIFT_RIGHT, 4),
        Step(Op.IF_EQUAL, 4, "ipv4", ""),
        Step(Op.IF_EQUAL, 6, "", "none"),
        Step(Op.LOAD_BYTE, 6),
        Step(Op.IF_EQUAL, _TCP, "", "none"),
        Step(Op.LOAD_X_NUMBER, 40),
        Step(Op.GO, 0, "tcp"),
        Step(Op.RETURN, 0, label="none"),
        Step(Op.LOAD_BYTE, 9, label="ipv4"),
        Step(Op.IF_EQUAL, _TCP, "", "none-4"),
        Step(Op.LOAD_HALF, 6),
        Step(Op.IF_ANY, 0x1FFF, "none-4", ""),
        Step(Op.LOAD_BYTE, 0),
        Step(Op.AND, 0x0F),
        Step(Op.SHIFT_LEFT, 2),
        Step(Op.TO_X),
        Step(Op.GO, 0, "tcp"),
        Step(Op.RETURN, 0, label="none-4"),
        Step(Op.LOAD_BYTE_X, 13, label="tcp"),
    ]


def _option_steps(snaplen: int) -> list[Step]:
    """Walk the TCP options. Classic BPF cannot jump back, so the loop is written out."""
    steps = [
        Step(Op.IF_ANY, _FIN_SYN_RST, "", "walk"),
        Step(Op.RETURN, snaplen),
        Step(Op.LOAD_BYTE_X, 12, label="walk"),
        Step(Op.AND, 0xF0),
        Step(Op.SHIFT_RIGHT, 2),
        Step(Op.ADD_X),
        Step(Op.STORE, _OPTIONS_END),
        Step(Op.FROM_X),
        Step(Op.ADD, 20),
        Step(Op.TO_X),
    ]
    for at in range(_OPTION_STEPS):
        steps += [
            Step(Op.LOAD_MEMORY, _OPTIONS_END),
            Step(Op.IF_ABOVE_X, 0, "", f"none-{at}-"),
            Step(Op.LOAD_BYTE_X, 0),
            Step(Op.IF_EQUAL, _MPTCP_KIND, f"keep-{at}-", ""),
            Step(Op.IF_EQUAL, 0, f"none-{at}-", ""),
            Step(Op.IF_EQUAL, 1, f"go-{at}-", ""),
            Step(Op.LOAD_BYTE_X, 1),
            Step(Op.IF_AT_LEAST, 2, f"go-{at}-", f"none-{at}-"),
            Step(Op.RETURN, snaplen, label=f"keep-{at}-"),
            Step(Op.RETURN, 0, label=f"none-{at}-"),
            # The accumulator holds the step: the length, or the kind 1 of a no-operation.
            Step(Op.ADD_X, label=f"go-{at}-"),
            Step(Op.TO_X),
        ]
    return [*steps, Step(Op.RETURN, 0)]
