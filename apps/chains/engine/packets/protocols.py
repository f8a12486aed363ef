"""Protocol numbers (IANA) that the engine knows."""

from typing import Final

ICMP: Final = 1
TCP: Final = 6
UDP: Final = 17
AH: Final = 51
ICMPV6: Final = 58
# TCP flags.
FIN, SYN, RST, PSH, ACK = 1, 2, 4, 8, 16
# Types of ICMP (RFC 792) with an identifier: questions, then answers (echo, timestamp). Then errors, which quote the
# packet that they are about: destination unreachable, source quench, time exceeded, parameter problem.
QUESTIONS: Final = frozenset({8, 13})
ANSWERS: Final = frozenset({0, 14})
ERRORS: Final = frozenset({3, 4, 11, 12})
ECHO_6, ECHO_REPLY_6 = 128, 129
# ICMPv6 errors (RFC 4443): destination unreachable, packet too big, time exceeded, parameter problem.
ERRORS_6: Final = frozenset({1, 2, 3, 4})
# Types of ICMPv6 that are to IPv6 what ARP is to IPv4 (RFC 4861).
NEIGHBOUR_FIRST: Final = 133
NEIGHBOUR_LAST: Final = 137
