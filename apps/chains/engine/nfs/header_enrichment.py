"""Header enrichment: marks flows with a differentiated services code point (DSCP).

Parameters: ``rules``: list of ``{dscp, src, dst, proto, src_port, dst_port}``, the first that matches decides;
``default``: code point of all others, absent to leave them as they are. Congestion bits (ECN) are kept (RFC 2474, RFC
3168).
"""

from collections.abc import Mapping

from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.flow_match import ANY, MATCH_FIELDS, FlowMatch, read_match, rule_name
from apps.chains.engine.nfs.network_function import FlowFunction
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.packets.packet import Packet

RULES_MAX = 1024


class HeaderEnrichment(FlowFunction):
    """See the module. Attributes: ``counters``: ``marked, other``, and by rule. Complexity: O(rules)."""

    tables = ("datagrams",)

    def __init__(self, params: Mapping[str, object]) -> None:
        super().__init__()
        settings = Settings(params, "params", ("rules", "default"))
        self.rules: list[tuple[str, FlowMatch, int]] = [
            (rule_name(index, item), read_match(item), item.integer("dscp", 0, 63))
            for index, item in enumerate(settings.objects("rules", RULES_MAX, ("dscp", *MATCH_FIELDS)))
        ]
        if "default" in params:
            self.rules.append(("default", ANY, settings.integer("default", 0, 63)))
        self.counters.update({name: 0 for name, _, _ in self.rules})

    def process(self, packet: Packet, at_us: int) -> bool:
        """Mark the packet."""
        key, has_ports = self.flow_of(packet)
        rule = next(
            (rule for rule in self.rules if key and rule[1].has(packet.ip_version, key, has_ports)), None
        )
        if rule is None:
            self.counters["other"] += 1
            return True
        tos = packet.get(Field.IP_TOS)
        assert isinstance(tos, int)
        packet.set(Field.IP_TOS, rule[2] << 2 | tos & 3)
        self.counters["marked"] += 1
        self.counters[rule[0]] += 1
        return True
