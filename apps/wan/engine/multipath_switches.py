"""What a kernel that sends with Multipath TCP is told: hosts with our agent or without, gateways with the TCP proxy."""

from typing import Final

# TABLE: sysctl -> (our value, the kernel's own).
SWITCHES: Final = {
    # A black hole must not switch Multipath TCP off for an hour. Kernels before 6.12 have no such switch.
    "net.mptcp.blackhole_timeout": ("0", "3600"),
    # What is not sent yet stays free to go over any subflow: bound to one, it would wait there after a failover.
    "net.ipv4.tcp_notsent_lowat": ("131072", "4294967295"),
    # A connection may hold this much more than its subflows do, so the others go on while one is stuck for seconds.
    # Only the first of the three numbers changes. It is also what a socket may keep when the kernel is short of memory.
    "net.ipv4.tcp_wmem": ("8388608", "4096"),
}
