"""Remembers providers' routers. A flap deletes static routes, and not every network manager restores them."""

from nfvportal.linux.uplinks import INTERNET, Uplink, find_uplink


class KnownUplinks:
    """``find_uplink`` that falls back on an interface's last router for as long as its address stays the same."""

    def __init__(self) -> None:
        self._last: dict[tuple[str, str, str], Uplink] = {}

    def find(self, interface: str, destination: str = INTERNET[4], router: str = "") -> Uplink | None:
        """Return how an interface reaches an address; ``None`` if it cannot."""
        key = interface, destination, router
        if uplink := find_uplink(*key):
            self._last[key] = uplink
            return uplink
        last = self._last.get(key)
        uplink = last and find_uplink(interface, destination, last.router)
        return uplink if uplink and last and uplink.source == last.source else None
