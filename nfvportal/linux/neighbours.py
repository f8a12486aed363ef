"""The size of the kernel's ARP and NDP tables."""

from typing import Final

from nfvportal.linux.sysctls import ensure_sysctl, read_sysctl

# By default the kernel evicts entries early above the first number, and refuses new ones above the second.
DEFAULT_LIMITS: Final = {"gc_thresh2": 512, "gc_thresh3": 1024}
STEP_COUNT: Final = 256


def make_room_for_neighbours(count: int) -> None:
    """Raise the limits so that about so many neighbours fit in addition to the usual ones; never lower them.

    All network namespaces share the tables, and only the first one has the settings.

    Raises:
        OSError: the kernel rejected a value.
    """
    if more := count - count % STEP_COUNT:
        for family in ("ipv4", "ipv6"):
            for limit, default in DEFAULT_LIMITS.items():
                name = f"net/{family}/neigh/default/{limit}"
                if int(read_sysctl(name) or 0) < default + more:
                    ensure_sysctl(name, str(default + more))
