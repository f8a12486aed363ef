"""The LAN of a site: networks, DHCP, DNS, zone policies, port forwards, and what its gateway reports of them."""

from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models

from apps.wan.formats.lan_spec import (
    HEADQUARTERS,
    LEASE_MINUTES,
    MAX_IPV6_SUBNET,
    MAX_VLAN,
    PROVIDERS,
    device_name,
)
from apps.wan.lan.engine.values import network_of
from apps.wan.zones.engine.rules import TRUSTED, ZONES
from nfvportal.common.inputs.groups import REFERENCE, Groups
from nfvportal.portal.inventory.models import Device, Interface


class LanNetwork(models.Model):
    """A network of a site, which its gateway creates and routes."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="lan_networks")
    name = models.CharField(max_length=32, help_text="Zone rules refer to it, e.g. staff.")
    interface = models.CharField(max_length=15, help_text="The gateway's LAN port or bridge, e.g. lan0.")
    vlan = models.PositiveSmallIntegerField(
        "VLAN",
        null=True,
        blank=True,
        validators=[MinValueValidator(1), MaxValueValidator(MAX_VLAN)],
        help_text="Empty: untagged.",
    )
    address = models.CharField(
        "gateway address", max_length=43, help_text="With prefix length, e.g. 10.11.1.1/24."
    )
    address6 = models.CharField(
        "IPv6 gateway address",
        max_length=43,
        blank=True,
        default="",
        help_text="Optional, e.g. fd00:11:1::1/64.",
    )
    ipv6_subnet = models.PositiveSmallIntegerField(
        "IPv6 subnet from providers",
        null=True,
        blank=True,
        validators=[MaxValueValidator(MAX_IPV6_SUBNET)],
        help_text="Its number in the prefix that a provider delegates: 0 for the first network, 1 for the next. "
        "Empty: none.",
    )
    # As the gateway has reported it.
    delegated_prefix = models.CharField(max_length=43, blank=True, default="", db_default="", editable=False)
    zone = models.CharField(
        max_length=16,
        default=TRUSTED,
        choices=list(ZONES.items()),
        help_text="Trusted hosts reach everything. Isolated ones open no connections, but trusted networks reach them.",
    )
    has_dhcp = models.BooleanField("DHCP", default=True, help_text="With IPv6, also router advertisements.")
    dhcp_range = models.CharField(
        "DHCP range",
        max_length=40,
        blank=True,
        default="",
        help_text="E.g. 10.11.1.100-10.11.1.199. Empty: the upper half of the network.",
    )
    lease_minutes = models.PositiveIntegerField(
        "lease time (minutes)",
        default=720,
        validators=[MinValueValidator(LEASE_MINUTES[0]), MaxValueValidator(LEASE_MINUTES[1])],
    )
    dhcp_options = models.JSONField(
        "DHCP options", default=list, blank=True, help_text="By name or number, e.g. ntp-server=10.20.0.5."
    )

    class Meta:
        verbose_name = "network"
        ordering = ("pk",)
        constraints = [models.UniqueConstraint(fields=["gateway", "name"], name="lan_network_once")]

    def __str__(self) -> str:
        return self.name

    @property
    def device(self) -> str:
        """Its interface, or the VLAN on it."""
        return device_name(self.interface, self.vlan)

    @property
    def prefixes(self) -> list[str]:
        """Its prefixes, that of IPv4 first."""
        return [network_of(each) for each in (self.address, self.address6) if each]

    @property
    def current_prefixes(self) -> list[str]:
        """Those, and the one that a provider has delegated. Other sites do not route that one."""
        is_delegated = self.ipv6_subnet is not None and self.delegated_prefix
        return [*self.prefixes, self.delegated_prefix] if is_delegated else self.prefixes

    def as_interface(self) -> Interface:
        """Return its addresses as an unsaved interface. The inventory does not list them."""
        return Interface(name=self.device, addresses=[each for each in (self.address, self.address6) if each])


class DhcpReservation(models.Model):
    """The address that DHCP always gives to one host."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="dhcp_reservations")
    mac = models.CharField("MAC address", max_length=17, help_text="E.g. 02:00:5e:10:00:01.")
    address = models.CharField(
        max_length=15, help_text="In one of the site's networks, also outside its DHCP range."
    )
    name = models.CharField(
        max_length=63, blank=True, default="", help_text="Optional name in DNS, e.g. camera."
    )
    ipv6_suffix = models.CharField(
        "IPv6 suffix",
        max_length=45,
        blank=True,
        default="",
        db_default="",
        help_text="Optional, e.g. ::25. DHCPv6 gives the host this address in each IPv6 prefix of its network.",
    )
    ipv6_open_ports = models.CharField(
        "open IPv6 ports",
        max_length=200,
        blank=True,
        default="",
        db_default="",
        help_text="Those that the whole Internet reaches at that address, e.g. tcp:25,587. Empty: none.",
    )

    class Meta:
        verbose_name = "DHCP reservation"
        ordering = ("pk",)
        constraints = [models.UniqueConstraint(fields=["gateway", "mac"], name="dhcp_reservation_once")]

    def __str__(self) -> str:
        return self.name or self.mac


class PortForward(models.Model):
    """Publishes ports of a host on a public address."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="port_forwards")
    name = models.CharField(max_length=32, help_text="E.g. camera.")
    via = models.CharField(
        "public address",
        max_length=12,
        default=PROVIDERS,
        choices=[(PROVIDERS, "this site's providers"), (HEADQUARTERS, "the headquarters")],
        help_text="The headquarters' address also works behind carrier NAT, and survives a provider failure.",
    )
    only_on = models.CharField(
        max_length=15,
        blank=True,
        default="",
        help_text="One uplink such as wan1, or one of the site's further public addresses. Empty: the own address "
        "of each uplink.",
    )
    protocol = models.CharField(
        max_length=4, default="tcp", choices=[("tcp", "TCP"), ("udp", "UDP"), ("both", "TCP and UDP")]
    )
    ports = models.CharField(
        "public ports", max_length=120, help_text="Ports and ranges, e.g. 80, 443, 5000-5010, or ports:NAME."
    )
    target = models.CharField(
        "target address", max_length=15, help_text="The host's IPv4 address at this site."
    )
    target_port = models.PositiveIntegerField(
        null=True,
        blank=True,
        validators=[MinValueValidator(1), MaxValueValidator(65_535)],
        help_text="Empty: the public port. A list or range keeps its ports.",
    )
    sources = models.JSONField(
        "allowed sources",
        default=list,
        blank=True,
        help_text="Addresses, prefixes or addresses:NAME. Empty: the whole Internet.",
    )

    class Meta:
        ordering = ("pk",)
        constraints = [models.UniqueConstraint(fields=["gateway", "name"], name="port_forward_once")]

    def __str__(self) -> str:
        return self.name

    @property
    def references(self) -> set[str]:
        """Its groups of addresses and ports."""
        return {each for each in (self.ports, *self.sources) if REFERENCE.fullmatch(each)}

    @property
    def public_address(self) -> str:
        """The further address that it is on; empty if it is on those of uplinks."""
        return self.only_on if is_ipv4(self.only_on) else ""

    @property
    def uplink(self) -> str:
        """The only uplink on whose own address it is; may be empty."""
        return "" if self.public_address else self.only_on

    def port_ranges(self, groups: Groups) -> list[tuple[str, range]]:
        """Return its public ports, each with a key of ``PROTOCOLS``."""
        if REFERENCE.fullmatch(self.ports):
            return [_port_range(*each.split(":")) for each in groups.get(self.ports, ())]
        return [_port_range(self.protocol, each) for each in self.ports.split(",")]


def _port_range(protocol: str, ports: str = "1-65535") -> tuple[str, range]:
    ends = ports.split("-")
    return protocol, range(int(ends[0]), int(ends[-1]) + 1)


def is_ipv4(text: str) -> bool:
    """Whether a field that takes an uplink or an address has an address."""
    return text.count(".") == 3 and text.replace(".", "").isdigit()


class PublicAddress(models.Model):
    """A further IPv4 address that a provider delivers on an uplink."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="public_addresses")
    address = models.CharField(max_length=15, help_text="E.g. 203.0.113.10.")
    uplink = models.CharField(max_length=15, help_text="The port of its provider, e.g. wan1.")
    host = models.CharField(
        "1:1 NAT to host",
        max_length=15,
        blank=True,
        default="",
        help_text="Optional. This host of the site then reaches the Internet from the address.",
    )
    open_ports = models.CharField(
        max_length=200,
        blank=True,
        default="",
        help_text="Those of the host that the Internet reaches, e.g. tcp:25,587, or tcp udp for all. Empty: none.",
    )

    class Meta:
        verbose_name_plural = "public addresses"
        ordering = ("pk",)
        constraints = [models.UniqueConstraint(fields=["gateway", "address"], name="public_address_once")]

    def __str__(self) -> str:
        return self.address

    @property
    def port_ranges(self) -> list[tuple[str, range]]:
        """Its open ports, each with its protocol."""
        return [_port_range(*each.split(":")) for each in self.open_ports.split()]


class ZonePolicy(models.Model):
    """Ordered rules that take precedence over the zones' presets, at any number of sites."""

    name = models.SlugField(max_length=64, unique=True)
    rules = models.JSONField(
        default=list,
        blank=True,
        help_text="The first that matches decides: allow|deny SOURCE to DESTINATION [SERVICES] [during TIMES], e.g. "
        "allow site:hq to network:cameras tcp:554. Ends are any, internet, sites, gateway, zone:NAME, network:NAME, "
        "site:NAME, addresses:NAME, host:NAME, a range or a prefix.",
    )

    class Meta:
        verbose_name_plural = "zone policies"
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name


class LanSettings(models.Model):
    """Settings that apply to all networks of a gateway."""

    gateway = models.OneToOneField(Device, on_delete=models.CASCADE, related_name="lan_settings")
    zone_policy = models.ForeignKey(
        ZonePolicy,
        null=True,
        blank=True,
        on_delete=models.RESTRICT,
        related_name="users",
        help_text="None: only the presets apply.",
    )
    has_resolver = models.BooleanField(
        "DNS resolver",
        default=True,
        help_text="Hosts query the gateway. Without it, DHCP announces the name servers.",
    )
    domain = models.CharField("local domain", max_length=180, default="lan", help_text="Of the hosts' names.")
    name_servers = models.JSONField(
        default=list, blank=True, help_text="Empty: those of the working provider."
    )
    forwarded_domains = models.JSONField(
        default=list, blank=True, help_text="Domains with their own server, e.g. corp.example.com=10.20.0.53."
    )
    counts_usage = models.BooleanField(
        "count usage",
        default=True,
        help_text="Record hosts, their usage and their denied connections. Turning it off deletes the records.",
    )
    connection_helpers = models.JSONField(
        default=list,
        db_default=[],
        blank=True,
        help_text="Any of ftp, tftp, sip and pptp. A helper lets hosts open ports: enable only those that you need.",
    )

    blocked_hosts = models.JSONField(
        default=list,
        db_default=[],
        blank=True,
        help_text="No traffic passes from or to them. MAC addresses, or IP addresses for hosts behind a router.",
    )
    inbound_exceptions = models.JSONField(
        default=list,
        db_default=[],
        blank=True,
        help_text="Accepted from providers: source prefixes that may reach the gateway and its site, and ports of "
        "the gateway, e.g. 198.51.100.0/24 or tcp:2222.",
    )
    exits = models.JSONField(
        "uplink by network",
        default=list,
        db_default=[],
        blank=True,
        help_text="Networks that break out by one uplink or public address while its line works, e.g. guests=wan2.",
    )
    serves_time = models.BooleanField(
        "serve time",
        default=False,
        db_default=False,
        help_text="The gateway answers NTP in its networks, and DHCP announces that. It needs the package chrony.",
    )

    class Meta:
        verbose_name = verbose_name_plural = "LAN settings"

    def __str__(self) -> str:
        return f"LAN settings of {self.gateway}"


class KeptFirewall(models.Model):
    """What a gateway's firewall keeps of links and site pairs that are gone; see ``firewall/portal/services.py``.

    ``uplinks`` and a headquarters' ``former_networks`` always count. The other fields count while it has no site pair.
    """

    gateway = models.OneToOneField(
        Device, on_delete=models.CASCADE, primary_key=True, related_name="kept_firewall"
    )
    uplinks = models.JSONField(default=list)
    former_networks = models.JSONField(default=list)  # of its branches, oldest first
    subnets = models.JSONField(default=list)
    rejected_prefixes = models.JSONField(default=list)

    def __str__(self) -> str:
        return f"kept firewall of {self.gateway}"


class LanReport(models.Model):
    """What a site's active gateway reported last; ``lan/portal/reports.py`` has the shapes.

    ``networks`` is ``None`` from an agent that knows no LAN settings.
    """

    gateway = models.OneToOneField(
        Device, on_delete=models.CASCADE, primary_key=True, related_name="lan_report"
    )
    event_number = models.BigIntegerField(default=0)
    networks = models.JSONField(null=True, blank=True)
    forwards = models.JSONField(default=dict)
    # Each of ``reports.SERVICES`` -> the problem of each of its items, by name.
    services = models.JSONField(default=dict, db_default={})
    headquarters = models.JSONField(default=dict)
    leases = models.JSONField(default=list)
    leases_at = models.DateTimeField(null=True, blank=True)
    usage = models.JSONField(default=dict)
    usage_at = models.DateTimeField(null=True, blank=True)
    # ``rule_key`` -> the count, and the time of the last hit.
    rule_hits = models.JSONField(default=dict, db_default={})

    def __str__(self) -> str:
        return f"LAN report of {self.gateway}"


class UsageHour(models.Model):
    """The largest hosts and destinations of a site in one hour: address -> bytes down, bytes up and name."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+", db_index=False)
    hour = models.DateTimeField()
    hosts = models.JSONField(default=dict)
    destinations = models.JSONField(default=dict)

    class Meta:
        constraints = [models.UniqueConstraint(fields=["gateway", "hour"], name="usage_once_an_hour")]

    def __str__(self) -> str:
        return f"{self.gateway} at {self.hour:%Y-%m-%d %H:00}"
