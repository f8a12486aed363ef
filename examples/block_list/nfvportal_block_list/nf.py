"""A firewall whose block list is in a store. Each key is the prefix followed by an address or a network."""

from ipaddress import IPv4Address, IPv6Address, ip_network

from nfvportal.sdk.nf import Needs, NetworkFunction, Packet, Profile, Verdict

PREFIX = "blocklist/"


class BlockList(NetworkFunction):
    """Drops packets from or to the networks on a list that all sites share."""

    title = "Shared block list"
    profile = Profile(reads=["ip_src", "ip_dst"], drops=True)
    needs = Needs()
    parameters = {
        "required": ["store"],
        "properties": {
            "store": {
                "type": "string",
                "format": "store",
                "title": "Store",
                "description": "A cluster and one of its clients, as CLUSTER/CLIENT.",
                "examples": ["shared/firewalls"],
            },
            "prefix": {"type": "string", "title": "Key prefix", "default": PREFIX, "maxLength": 200},
        },
    }

    def setup(self) -> None:
        self.changes = self.open_store("store", self.params["prefix"]).watch()
        # (IP version, netmask) -> network address -> its keys, since one network has several spellings.
        self.tables: dict[tuple[int, int], dict[int, set[str]]] = {}
        self.apply_changes()

    def process(self, packet: Packet) -> Verdict:
        self.apply_changes()
        if self.is_listed(packet.ip_src) or self.is_listed(packet.ip_dst):
            self.count("blocked_packets")
            return Verdict.DROP
        return Verdict.PASS

    def is_listed(self, address: IPv4Address | IPv6Address) -> bool:
        own, number = address.version, int(address)
        return any(
            version == own and number & mask in table for (version, mask), table in self.tables.items()
        )

    def apply_changes(self) -> None:
        for key, entry in self.changes:  # local memory; usually empty
            try:
                network = ip_network(key.removeprefix(self.params["prefix"]))
            except ValueError:
                if entry:
                    self.count("invalid_entries")
                continue
            table = self.tables.setdefault((network.version, int(network.netmask)), {})
            keys = table.setdefault(number := int(network.network_address), set())
            if entry:
                keys.add(key)
            else:
                keys.discard(key)
            if not keys:
                del table[number]
