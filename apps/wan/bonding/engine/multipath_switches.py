"""What a kernel that speaks Multipath TCP is told: hosts with our agent or without, gateways with the TCP proxy."""

from typing import Final

SENDER_BYTES: Final = 8 << 20

# TABLE: sysctl -> (our value, the kernel's own).
SENDER_SWITCHES: Final = {
    # A black hole must not switch Multipath TCP off for an hour. Kernels before 6.12 have no such switch.
    "net.mptcp.blackhole_timeout": ("0", "3600"),
    # What is not sent yet stays free to go over any subflow: bound to one, it would wait there after a failover.
    "net.ipv4.tcp_notsent_lowat": ("131072", "4294967295"),
    # A connection may hold this much more than its subflows do, so the others go on while one is stuck for seconds.
    # Only the first of the three numbers changes. It is also what a socket may keep when the kernel is short of memory.
    "net.ipv4.tcp_wmem": (str(SENDER_BYTES), "4096"),
}

# Not for the proxy, which would hold so much for every connection: it widens the windows of transfers alone.
HOST_SWITCHES: Final = SENDER_SWITCHES | {
    # The window must be wider than what a sender holds. Linux drops what arrives beyond its edge, although the subflow
    # acknowledges it; the connection then sends it again piece by piece, and delivers nothing for seconds.
    "net.ipv4.tcp_rmem": ("4096 16777216", "4096 131072"),
}

# For a kernel that gives a connection only the largest send buffer of its subflows, as Linux 6.1 does. It starts from
# the second number. Other kernels would grant that to each subflow, and hold more than the window.
SINGLE_BUFFER_SWITCHES: Final = HOST_SWITCHES | {
    "net.ipv4.tcp_wmem": (f"{SENDER_BYTES} {SENDER_BYTES}", "4096 16384"),
}
