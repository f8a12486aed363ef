"""An NF that replies to the sender."""

from typing import NamedTuple

from nfvportal.sdk.nf import Needs, NetworkFunction, Packet, Profile, Reply, Verdict

TCP, UDP, DNS_PORT = 6, 17, 53
# RFC 1035, 4.1.1 and 2.3.4.
HEADER_BYTES, LABEL_BYTES_MAX, NAME_BYTES_MAX = 12, 63, 255
RESPONSE, OPCODE, RECURSION_DESIRED, RECURSION_AVAILABLE, NXDOMAIN = 0x8000, 0x7800, 0x0100, 0x0080, 3


class Question(NamedTuple):
    """The lowercase labels of a query's name, and the offset after its type and class."""

    labels: tuple[bytes, ...]
    end: int


class DnsFilter(NetworkFunction):
    """Replies NXDOMAIN to DNS queries for listed domains and their subdomains. It does not see encrypted DNS."""

    title = "DNS filter"
    profile = Profile(reads=["ip_proto", "dst_port", "payload"], replies=True)
    needs = Needs()
    service_us = 10
    parameters = {
        "required": ["domains"],
        "properties": {
            "domains": {
                "type": "array",
                "title": "Blocked domains",
                "description": "Each includes its subdomains. Write international names in their xn-- form.",
                "items": {"type": "string", "pattern": r"^[A-Za-z0-9_-]{1,63}(\.[A-Za-z0-9_-]{1,63})*\.?$"},
                "examples": [["ads.example"]],
            },
        },
    }

    def setup(self) -> None:
        self.blocked = {
            tuple(name.lower().encode().rstrip(b".").split(b".")) for name in self.params["domains"]
        }

    def process(self, packet: Packet) -> Verdict | Reply:
        if packet.dst_port != DNS_PORT or packet.ip_proto not in (TCP, UDP):
            return Verdict.PASS
        # Over TCP, a length precedes the message. Only a query at the start of a segment is recognised.
        query = packet.payload if packet.ip_proto == UDP else packet.payload[2:]
        question = read_question(query)
        if question is None or not self.is_blocked(question.labels):
            return Verdict.PASS
        self.count("blocked_queries")
        self.emit("blocked", domain=".".join(map(label_text, question.labels)))
        return Reply(nxdomain(query, question)) if packet.ip_proto == UDP else Verdict.REJECT

    def is_blocked(self, labels: tuple[bytes, ...]) -> bool:
        return any(labels[start:] in self.blocked for start in range(len(labels)))


def read_question(query: bytes) -> Question | None:
    """Return the question of a standard query; ``None`` for any other message."""
    if int.from_bytes(query[2:4]) & (RESPONSE | OPCODE) or query[4:6] != b"\0\1":
        return None
    labels, at = [], HEADER_BYTES
    while at < min(len(query), HEADER_BYTES + NAME_BYTES_MAX) and query[at] <= LABEL_BYTES_MAX:
        if not query[at]:
            return Question(tuple(labels), at + 5) if at + 5 <= len(query) else None
        labels.append(query[at + 1 : at + 1 + query[at]].lower())
        at += 1 + query[at]
    return None


def label_text(label: bytes) -> str:
    """Return a label with ``?`` for each unusual byte: the sender chooses it, and rules pass it on."""
    return "".join(chr(byte) if bytes([byte]).isalnum() or byte in b"-_" else "?" for byte in label)


def nxdomain(query: bytes, question: Question) -> bytes:
    """Return the response that the name does not exist. It is never longer than the query."""
    flags = RESPONSE | int.from_bytes(query[2:4]) & RECURSION_DESIRED | RECURSION_AVAILABLE | NXDOMAIN
    return query[:2] + flags.to_bytes(2) + b"\0\1" + bytes(6) + query[HEADER_BYTES : question.end]
