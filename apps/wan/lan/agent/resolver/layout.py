"""The processes that give each network its view. Sources: dnsmasq(8) and unbound.conf(5).

    host -> view -> CNAME follower -> typed names -> list -> ... -> largest list -> the gateway's resolver

dnsmasq holds a list in a fourteenth of Unbound's memory, but does not look at the target of a CNAME. Unbound asks for
each target again, so it follows them. A *stage* behind the view is named after its settings, and never changes: equal
ones are shared, and a new version of a list starts beside the old one. Stages have no cache.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from apps.wan.formats.dns_views import VIEW_PORTS, View
from apps.wan.formats.lan_spec import LanSpec
from apps.wan.lan.engine.name_access import Access
from apps.wan.shared.agent.name_servers import RESOLVER_ADDRESS, Upstream, asks_inside
from nfvportal.agent.lists import NAMES, TABLE
from nfvportal.common.name_lists import TYPED, Blocked, Names, NameTable, blocked_by, is_allowed

STAGE_PORT: Final = VIEW_PORTS.stop
# Their makers document that NXDOMAIN turns off Firefox's automatic DoH and iCloud Private Relay. resolver.arpa
# announces encrypted resolvers (RFC 9462). Browsers must look up the others before they can use those.
CANARIES: Final = (
    "use-application-dns.net", "mask.icloud.com", "mask-h2.icloud.com", "resolver.arpa", "dns.google",
    "cloudflare-dns.com", "one.one.one.one", "dns.quad9.net", "doh.opendns.com", "dns.nextdns.io",
    "dns.adguard-dns.com",
)  # fmt: skip
_GENERAL: Final = ("no-hosts", "dns-forward-max=1000")
_NO_CACHE: Final = "cache-size=0"
# A view empties its cache when its policy changes, but not when the resolver's settings do.
_SHORT_CACHE: Final = ("cache-size=4096", "max-cache-ttl=30")
# All hops are on the loopback interface, where no stranger can forge a response.
_FORWARDER: Final = (*_GENERAL, "no-resolv", "query-port=0")
# An upstream server may take seconds, and an outage must not be remembered.
_FOLLOWER: Final = """server:
  interface: {address}@{port}
  access-control: 127.0.0.0/8 allow_snoop
  module-config: "iterator"
  do-ip6: no
  do-not-query-localhost: no
  unblock-lan-zones: yes
  local-zone: "test." nodefault
  local-zone: "home.arpa." nodefault
  infra-cache-min-rtt: 3000
  unknown-server-time-limit: 3000
  infra-host-ttl: 1
  outgoing-interface: 127.0.0.1
  outgoing-range: 900
  msg-cache-size: 64k
  rrset-cache-size: 64k
  username: "nobody"
  chroot: ""
  directory: "/"
  pidfile: ""
forward-zone:
  name: "."
  forward-addr: {next}
  forward-no-cache: yes
"""


class Stage(NamedTuple):
    """A process on a loopback address. ``folder`` has a version of a block list."""

    program: str
    settings: str
    address: str
    folder: Path | None = None

    @property
    def hop(self) -> str:
        """How dnsmasq names it as a server."""
        return f"{self.address}#{STAGE_PORT}"


class Front(NamedTuple):
    """The process of a view. It reloads ``servers``, and ``hop``, which gets all other names."""

    port: int
    settings: str
    servers: str
    hop: str


class Policy:
    """What the filters of a view block together. An exception of one does not lift the block of another.

    Attributes:
        folders: of the lists that the device has, the largest last.
    """

    def __init__(self, view: View, folders: Mapping[str, Path]) -> None:
        named = {name: folders[name] for each in view.filters for name in each.lists if name in folders}
        self.folders = dict(
            sorted(named.items(), key=lambda each: ((each[1] / NAMES).stat().st_size, each[0]))
        )
        tables = {name: NameTable(folder / TABLE) for name, folder in self.folders.items()}
        self._filters: list[tuple[set[str], dict[str, Names]]] = []
        for each in view.filters:
            lists = {name: tables[name] for name in each.lists if name in tables}
            self._filters.append(
                (set(each.allowed[view.network.name]), {TYPED: dict.fromkeys(each.blocked, True), **lists})
            )
        self.allowed = {name for own, _ in self._filters for name in own if not self.verdict(name)}
        self.typed = sorted(
            {
                name
                for each in view.filters
                for name in each.blocked
                if not is_allowed(name, each.allowed[view.network.name])
            }
        )

    def verdict(self, name: str) -> Blocked | None:
        """Return why a name is blocked."""
        verdicts = (
            blocked_by(name, lists) for allowed, lists in self._filters if not is_allowed(name, allowed)
        )
        return next(filter(None, verdicts), None)


def filter_stages(policy: Policy, *, follows_cnames: bool) -> list[Stage]:
    """Return the stages of a policy. Each forwards to the one before it, and the view to the last."""
    stages: list[Stage] = []
    hop = RESOLVER_ADDRESS
    for folder in reversed(policy.folders.values()):
        stages.append(_dnsmasq([*_FORWARDER, f"server={hop}", f"# {folder.name}"], folder))
        hop = stages[-1].hop
    if policy.typed or policy.allowed:
        lines = [*(f"local=/{name}/" for name in policy.typed), *_to_resolver(policy.allowed)]
        stages.append(_dnsmasq([*_FORWARDER, f"server={hop}", *lines]))
    if stages and follows_cnames:
        address = _address_of(f"follower of {stages[-1].address}")
        settings = _FOLLOWER.format(
            address=address, port=STAGE_PORT, next=f"{stages[-1].address}@{STAGE_PORT}"
        )
        stages.append(Stage("unbound", settings, address))
    return stages


def public_stage(server_lines: Sequence[str]) -> Stage:
    """Return a stage that asks only the general name servers, as the gateway's resolver reaches them."""
    return _dnsmasq([*_GENERAL, *server_lines])


def front_of(
    view: View, lan: LanSpec, upstream: Upstream, policy: Policy, hop: str, public_hop: str
) -> Front:
    """Return the process of a view.

    Args:
        hop: where public names go.
        public_hop: where a guest's queries for the forwarded domains go; empty refuses them.
    """
    settings = [
        *_FORWARDER,
        # The resolver fills the sets of ``name:`` matches, so it must see each query.
        *((_NO_CACHE,) if upstream.name_sets else _SHORT_CACHE),
        "strict-order",
        f"port={view.port}",
        f"interface={view.network.device}",
        "domain-needed",
    ]
    forwarded = sorted({each.partition("=")[0] for each in lan.dns.forwarded} - {lan.dns.domain})
    prefixes = [each for network in lan.networks for each in network.prefixes]
    if Access.INTERNAL in view.access:
        settings.append(f"server=/{lan.dns.domain}/{RESOLVER_ADDRESS}")
        # A filter may block a name in a forwarded domain too.
        settings += (f"server=/{each}/{RESOLVER_ADDRESS}" for each in forwarded if not view.filters)
        settings += (f"rev-server={each},{RESOLVER_ADDRESS}" for each in prefixes)
    else:
        settings += [
            f"local=/{lan.dns.domain}/",
            "local=//",
            "bogus-priv",
            *(f"rev-server={each}" for each in prefixes),
        ]
        settings += (f"server=/{each}/{public_hop}" for each in forwarded)
        settings += ["stop-dns-rebind"] * asks_inside(lan, upstream)
    if Access.PUBLIC not in view.access:
        return Front(view.port, _text([*settings, "address=/#/"]), "", "")
    servers: list[str] = []
    if view.filters:
        settings += ("filter-rr=HTTPS", "filter-rr=SVCB")  # they hold the keys of ECH
        hidden = () if Access.INTERNAL in view.access else (lan.dns.domain, *forwarded)
        servers += _to_resolver({name for name in policy.allowed if not is_allowed(name, hidden)})
        servers += (f"server=/{name}/" for name in CANARIES if not is_allowed(name, policy.allowed))
    return Front(view.port, _text(settings), _text(servers), hop)


def _to_resolver(names: set[str]) -> Iterator[str]:
    return (f"server=/{name}/{RESOLVER_ADDRESS}" for name in sorted(names))


def _dnsmasq(lines: Sequence[str], folder: Path | None = None) -> Stage:
    address = _address_of(_text(lines))
    return Stage(
        "dnsmasq",
        _text(["bind-interfaces", f"listen-address={address}", f"port={STAGE_PORT}", _NO_CACHE, *lines]),
        address,
        folder,
    )


def _address_of(settings: str) -> str:
    first, second, third = hashlib.blake2s(settings.encode()).digest()[:3]
    return f"127.{128 + first % 127}.{second}.{third}"


def _text(lines: Sequence[str]) -> str:
    return "".join(f"{line}\n" for line in lines)
