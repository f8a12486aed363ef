"""An NF that uses a query of another app: ``wan.link_state``."""

from nfvportal.sdk.nf import FIVE_TUPLE, Needs, NetworkFunction, Packet, Profile, Verdict

ALERT_EVERY_US = 600_000_000


class LinkGuard(NetworkFunction):
    """Blocks bulk traffic while a WAN link is down or drained, so that it does not fill the backup link."""

    title = "Link guard"
    profile = Profile(reads=FIVE_TUPLE, drops=True, state="flow")
    needs = Needs()
    queries = ["wan.link_state"]
    service_us = 10
    parameters = {
        "required": ["link"],
        "properties": {
            "link": {
                "type": "string",
                "title": "WAN link",
                "description": "Name of the link that bulk traffic needs.",
                "minLength": 1,
                "maxLength": 100,
                "examples": ["branch-fiber"],
            },
            "ports": {
                "type": "array",
                "title": "Bulk ports",
                "description": "Destination ports to block without that link.",
                "items": {"type": "integer", "minimum": 1, "maximum": 65535},
                "default": [445, 873],
            },
            "when_unknown": {
                "type": "string",
                "title": "While the link's state is unknown",
                "enum": ["pass", "block"],
                "default": "pass",
            },
        },
    }

    def setup(self) -> None:
        self.ports = set(self.params["ports"])
        self.link_state = self.view("wan.link_state", link=self.params["link"])
        self.was_blocking = False

    def process(self, packet: Packet) -> Verdict:
        if packet.dst_port not in self.ports:
            return Verdict.PASS
        is_blocking = self.is_blocking()
        if is_blocking != self.was_blocking:
            self.was_blocking = is_blocking
            self.emit("bulk_blocked" if is_blocking else "bulk_allowed", link=self.params["link"])
        if not is_blocking:
            return Verdict.PASS
        self.count("blocked_packets")
        if packet.time_us >= self.state.get(packet.flow_key, 0):
            self.state[packet.flow_key] = packet.time_us + ALERT_EVERY_US
            self.alert(f"Bulk traffic without {self.params['link']}", severity="low")
        return Verdict.DROP

    def is_blocking(self) -> bool:
        # This reads local memory. While the portal is down, it is the last known state.
        output = self.link_state.value
        link = output["links"][0] if output and output["links"] else None
        if link and link["is_drained"]:
            return True
        if not link or link["state"] == "unknown":
            return self.params["when_unknown"] == "block"
        return link["state"] in ("down", "hold_down")
