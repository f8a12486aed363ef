"""Fills the configuration sections of every app."""

from contextlib import contextmanager

from django.db import transaction

from apps.chains.formats.definition import definition_parse
from apps.chains.models import Appliance, RuleSet, SignatureOverride
from apps.chains.services.appliances import appliance_save
from apps.chains.services.chains import chain_create
from apps.chains.services.nf_types import nf_type_create, nf_type_parse, nf_type_update
from apps.chains.services.rule_sets import override_save, rule_set_save
from apps.cluster.engine.repairs import CARRIED_OUT
from apps.cluster.models import Cluster, ClusterMember
from apps.cluster.services.clusters import cluster_save
from apps.cluster.services.protections import protection_apply
from apps.cluster.services.repairs import repair_allow
from apps.mptcp.services.collectors import collector_set
from apps.mptcp.services.sensors import sensor_set
from apps.mptcp.services.webhooks import subscription_create
from apps.wan.dynamic_dns.portal.models import DynamicDns
from apps.wan.dynamic_dns.portal.services import dynamic_dns_save
from apps.wan.internet.portal.models import GATEWAY_SETTINGS
from apps.wan.ipsec.portal.models import IpsecPeer
from apps.wan.ipsec.portal.services import peer_save
from apps.wan.lan.portal import models as lan
from apps.wan.lan.portal.services import lan_save
from apps.wan.pairs.portal.branches import Uplink, branch_add
from apps.wan.pairs.portal.drafts import Subnet
from apps.wan.pairs.portal.headquarters import headquarters_add
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import pair_save
from apps.wan.remote.portal.models import PeopleGroup, RemoteAccess
from apps.wan.remote.portal.services import access_save, group_save
from apps.wan.routing.portal.models import BgpNeighbour, GatewayRouting, StaticRoute
from apps.wan.routing.portal.services import neighbour_save, routing_save
from apps.wan.routing.portal.static_routes import route_save
from apps.wan.standby.portal.models import Standby
from apps.wan.standby.portal.services import standby_add
from nfvportal.portal.inventory.models import Device, Link, Site
from nfvportal.portal.inventory.services import entity_save
from nfvportal.portal.lists import groups
from nfvportal.portal.lists.models import BlockList, RuleGroup
from nfvportal.portal.lists.services import list_save
from tests.support import certificates_of_peers
from tests.support.chains import box_make, deployed, type_body
from tests.support.configuration import apply
from tests.support.consensus import client_make
from tests.support.etcd import Authority
from tests.unit.wan.branches import device_make, pair_fields_save

PAIR_OPTIONS = {
    "remote_prefixes": ["10.2.0.0/24", "10.3.0.0/16"],
    "probe_interval_ms": 12.5,
    "probe_multiplier": 5,
    "probe_port": 3790,
    "hold_base_s": 0.5,
    "hold_max_s": 90,
    "has_tcp_proxy": True,
    "tcp_bypass": ["22", "10.2.0.7/32"],
    "traffic_classes": ["voice", "backup"],
    "class_matches": ["voice=udp:5004-5010"],
    "class_avoids": ["backup=lte"],
    "class_limits": ["voice=150ms"],
    "measures_rates": True,
    "spreads_flows": True,
    "proxies_ipv6": True,
    "internet_balances": True,
    "call_copies": "always",
    "has_disjoint_paths": True,
    "internet_access": "headquarters",
    "internet_classes": ["backup=off"],
    "internet_targets": ["192.0.2.6"],
    "internet_inbound": ["tcp:2222"],
    "internet_allows_ssh": True,
    "internet_answers_ping": True,
    "name_servers": ["10.2.0.53"],
}
OFFICE = {
    "wan.uplinks": [
        {"gateway": "nice-gw", "interface": "wan1", "capacity_bps": 10**8, "upload_bps": 10**7}
        | {"provider": "Fibre Co", "monthly_gb": 500, "cost_per_gb": 0.5}
    ],
    "wan.wan_settings": [
        {name: value for name, value in PAIR_OPTIONS.items() if name in GATEWAY_SETTINGS}
        | {"gateway": "nice-gw", "internet_access": "local", "internet_fallback": True}
    ],
}
IPSEC_KEY, IPSEC_CA = "the key of an IPsec peer", certificates_of_peers.Authority()
IPSEC_ISSUED = IPSEC_CA.issue("lyon.example")
IPSEC_SECRETS = {
    "SECRET_WAN_IPSEC_PEERS__LYON_GW__ACME__KEY": IPSEC_KEY,
    "SECRET_WAN_IPSEC_PEERS__LYON_GW__ACME__SECOND_KEY": IPSEC_KEY,
    "SECRET_WAN_IPSEC_PEERS__LYON_GW__CLOUD__PRIVATE_KEY": IPSEC_ISSUED.private_key,
}
VPN_KEY, PASSWORD = "a VPN key of 26 characters", " no: 'yes' #1 "
CHAIN = {
    "name": "secure",
    "title": "1.10",
    "nfs": [
        {
            "name": "vpn",
            "type": "vpn",
            "params": {"key": VPN_KEY, "spi": 300},
            "service": {"mean_us": 12.5, "scv": 0.5, "is_waiting": True},
            "pinned_server": "dc-server-1",
            "is_state_advisory": True,
        }
    ],
    "match": {"src": "10.1.0.0/16", "dst": "10.2.0.0/16", "proto": "tcp", "dst_port": [80, 443]},
    "rate_pps": 50.5,
    "packet_bytes": 1000,
    "slo_p99_ms": 500,
    "replan": "off",
    "fails_over": True,
    "priority": -3,
    "skips": ["web-vpn"],
    "is_one_way": True,
    "keeps_awake": True,
    "attachment": "dc-classifier",
}
SLICE = {
    "name": "meters",
    "title": "Smart meters",
    "template": "small-devices",
    "source": "branch",
    "destination": "hq",
    "matches": [{"protocol": "udp", "destination_prefix": "10.2.0.7", "destination_ports": 5683}],
    "functions": [{"type": "firewall", "params": {"default": "allow"}}],
    "reverse_guaranteed_bps": "100 kbit/s",
    "requires_encryption": True,
    "skips_site_chain": True,
    "window": {"starts_at": "2030-01-01", "days": ["sat"], "start_time": "22:00", "time_zone": "Asia/Tokyo"},
}


@contextmanager
def discarded():
    """Empty the portal when the block ends. Later rows get other IDs."""
    with transaction.atomic():
        yield
        transaction.set_rollback(True)


def wan_fill(actor):
    device_make("nice", "nice-gw", "wan.gateway")
    apply(OFFICE)
    links = {link.name: link for link in Link.objects.filter(kind="wan")}
    pair = pair_fields_save(entity=SitePair.objects.get(), fields=PAIR_OPTIONS, actor=actor)
    subnets = [Subnet(7, "10.1.1.0/24", home=links["dsl"]), Subnet(2, "10.1.2.0/24", is_default=True)]
    pair_save(pair=pair, subnets=[*subnets, Subnet(3, "10.1.3.0/24")], actor=actor)
    uplink = Uplink(links["fiber"].b, 20_000_000, over="wwan0")
    networks = {"networks": ["10.7.1.0/24", "2001:db8:7::/64"], "remote_networks": ["10.2.0.0/24"]}
    branch, _ = branch_add(
        name="lyon", headquarters=pair.gateway_b, uplinks=[uplink], **networks, actor=actor
    )
    standby_add(standby=Standby(gateway=branch.gateway_a, addresses=["lan0=10.7.1.1/24"]), actor=actor)
    settings = {"connects_branches": True, "public_addresses": ["hq.example.com"]}
    routing_save(routing=GatewayRouting(gateway=pair.gateway_b), fields=settings, actor=actor)
    router = BgpNeighbour(
        gateway=branch.gateway_a, address="10.7.1.2", remote_as=65001, announces_default=True
    )
    neighbour_save(
        neighbour=router, fields={"allowed_prefixes": ["10.70.0.0/16"], "password": "md5 phrase"}, actor=actor
    )
    ipsec_fill(branch.gateway_a, actor)


def ipsec_fill(gateway, actor):
    both = {"gateway": gateway, "local_prefixes": ["10.7.1.0/24"], "local_id": "lyon.example"}
    partner = {"name": "acme", "prefixes": ["172.30.0.0/24"], "has_narrow_selectors": True}
    cloud = {
        "name": "cloud",
        "prefixes": ["172.31.0.0/16"],
        "remote_as": 64512,
        "authentication": "certificate",
    }
    cloud |= {"ca_certificate": IPSEC_CA.certificate, **IPSEC_ISSUED._asdict()}
    for number, stem in enumerate(("", "second_"), 1):
        partner |= {f"{stem}address": f"198.51.100.{number}", f"{stem}remote_id": f"vpn{number}.example"}
        partner |= {f"{stem}key": IPSEC_KEY, f"{stem}uplink": "wwan0"}
        cloud |= {
            f"{stem}address": f"198.51.100.1{number}",
            f"{stem}inside_address": f"169.254.16{number}.2/30",
        }
    for fields in (partner, cloud):
        peer_save(peer=IpsecPeer(), fields=both | fields, actor=actor)


def lan_fill(actor):
    def add(model, **fields):
        return lan_save(row=model(gateway=gateway), fields=fields, actor=actor)

    first = SitePair.objects.get(name="lyon")
    gateway = first.gateway_a
    dhcp = {
        "dhcp_range": "10.7.20.10-10.7.20.99",
        "lease_minutes": 60,
        "dhcp_options": ["ntp-server=10.2.0.5"],
    }
    addresses = {"address": "10.7.20.1/24", "address6": "fd00:7:20::1/64", "ipv6_subnet": 2}
    add(lan.LanNetwork, name="checkout", interface="lan1", address="10.7.30.1/24", has_dhcp=False)
    add(lan.LanNetwork, name="guests", interface="lan0", vlan=20, zone="internet_only", **addresses, **dhcp)
    ipv6 = {"ipv6_suffix": "::7", "ipv6_open_ports": "tcp:443"}
    add(lan.DhcpReservation, mac="02:00:00:00:20:07", address="10.7.20.7", name="kiosk", **ipv6)
    ports = {"protocol": "both", "ports": "8443", "target_port": 443, "sources": ["192.0.2.0/24"]}
    add(lan.PortForward, name="kiosk", via="headquarters", target="10.7.20.7", **ports)
    rules = {"name": "shops", "rules": ["deny network:checkout to internet tcp:23 # no Telnet"]}
    policy = lan_save(row=lan.ZonePolicy(), fields=rules, actor=actor)
    add(
        lan.LanSettings,
        zone_policy=policy,
        domain="shop.test",
        forwarded_domains=["corp.test=10.2.0.53"],
        connection_helpers=["ftp"],
        blocked_hosts=["02:00:00:00:00:66"],
        inbound_exceptions=["198.51.100.0/24"],
    )
    add(
        lan.LanNetwork,
        name="remote",
        interface="nfvremote",
        address="10.240.0.1/20",
        zone="isolated",
        has_dhcp=False,
    )
    access = {"endpoint": "vpn.example.com", "is_full_tunnel": True}
    access_save(access=RemoteAccess(gateway=gateway), fields=access, actor=actor)
    group_save(group=PeopleGroup(), fields={"name": "staff", "sso_group": "Staff"}, actor=actor)
    name = {
        "name": "vpn.example.com",
        "server": "example.net",
        "login": "lyon",
        "password": "of-the-provider",
    }
    uplink = gateway.uplinks.first().interface.name
    add(lan.PublicAddress, address="192.0.2.77", uplink=uplink, host="10.7.20.9", open_ports="tcp:443")
    route = {"prefix": "10.77.0.0/24", "via": "10.7.20.2", "is_offered": True}
    route_save(row=StaticRoute(gateway=gateway), fields=route, actor=actor)
    dynamic_dns_save(row=DynamicDns(gateway=gateway), fields=name, actor=actor)
    gateway = first.gateway_b
    add(lan.LanSettings, has_resolver=False, name_servers=["10.2.0.53"], counts_usage=False)
    end = device_make("dc2", "dc2-gw", "wan.gateway", wan1=["203.0.113.6/30"]).interfaces.get()
    first = pair_fields_save(entity=first, fields={"internet_fallback": True}, actor=actor)
    headquarters_add(first=first, endpoint=end, remote_prefixes=["10.2.0.0/24"], actor=actor)


def chains_fill(actor):
    custom = type_body(description="two\nlines", provenance="a trial", implementation="monitor")
    nf_type_create(fields=nf_type_parse({**custom, "service": {"mean_us": 40}}), actor=actor)
    nf_type_update(slug="nat", fields={"title": "CGNAT"}, actor=actor)
    deployed(chain_create(definition=definition_parse(CHAIN), actor=actor))
    box_make(
        "box",
        "dc",
        mode="routed",
        wan_interface="",
        on_failure="open",
        variables={"port": "080"},
        covers_all_networks=True,
        skipped_networks=["guests"],
        other_interfaces=["eth1.20"],
    )
    wire = box_make("wire", "dc", propagates_link_state=True, server_prefixes=["10.2.0.0/24"])
    ports = {"device": wire, "lan_interface": "fw-lan", "wan_interface": "fw-wan"}
    probe = {"probe": "tcp", "probe_source": "10.1.0.9", "probe_destination": "192.0.2.9", "probe_port": 443}
    router = {"name": "fw", "nf_type": "wall", "kind": "router", "probe_gateway": "10.1.0.1"}
    appliance_save(row=Appliance(), fields=router | ports | probe | {"is_draining": True}, actor=actor)
    draft = {
        "name": "draft",
        "copy_of": "secure",
        "nfs": [{"name": "waf", "type": "waf"}],
        "rate_pps": 1,
        "instances": 2,
    }
    chain_create(definition=definition_parse(draft), actor=actor)
    source = {"name": "open", "url": "https://rules.example.com/a.tar.gz", "fetch_every_h": 6}
    rule_set_save(row=RuleSet(), fields={**source, "stage_size": 3, "pause_s": 5}, actor=actor)
    for fields in (
        {"name": "ads", "url": "https://lists.example.com/ads.txt", "fetch_every_h": 6},
        {"name": "typed", "entries": "zip\n# a comment", "allows_public_suffixes": True},
        {"name": "abroad", "kind": "addresses", "countries": ["AQ"]},
    ):
        list_save(row=BlockList(), fields=fields, actor=actor)
    ports = {"name": "spare", "kind": "ports", "entries": ["tcp:443 # Web"]}
    groups.group_save(row=RuleGroup(), fields=ports, actor=actor)
    for chain in ("*", "secure"):
        fields = {"sid": 2012647, "action": "disabled", "chain": chain, "note": "Dropbox"}
        override_save(row=SignatureOverride(), fields=fields, actor=actor)


def mptcp_fill(actor):
    """Return the signing secrets by their variables."""
    sensor_set(device=Device.objects.get(name="gw-a"), interface="lan0", sampling_ratio=1e-6)
    device = Device(name="flows", site=Site.objects.get(name="hq"), kind="server", roles=["mptcp.collector"])
    ports = {"sflow_port": None, "ipfix_port": 2055, "datagram_rate_max": 77}
    exporters = ["192.0.2.9", "192.0.2.0/24", "2001:db8::1"]
    collector_set(device=entity_save(entity=device, actor=actor), user=actor, exporters=exporters, **ports)
    secrets = {}
    for kinds in ([], ["alarm"]):
        row, secret = subscription_create(url="https://ids.example.com/", kinds=kinds, after=None, user=actor)
        secrets[f"SECRET_MPTCP_SUBSCRIPTIONS__{row.name.upper().replace('-', '_')}__SECRET"] = secret
    return secrets


def cluster_fill(actor):
    """Return the secrets by their variables."""
    authority = Authority()
    certificate, key = (text.strip() for text in authority.issue())
    access = {"ca_certificate": authority.pem.strip(), "client_certificate": certificate, "user": "monitor"}
    cluster = Cluster(name="odl", kind="opendaylight", endpoints=["https://192.0.2.1:8443"], **access)
    cluster_save(cluster=cluster, secrets={"client_key": key, "password": PASSWORD}, actor=actor)
    for kind in CARRIED_OUT:
        repair_allow(cluster=cluster, repair=kind.value, is_allowed=True, actor=actor)
    client_make(prefix="blocked/", is_read_only=True, allows_nfs=True)
    members = [{"device": name} for name in ("m1", "m2", "m3")]
    raft = {"name": "fast", "backend": "raft", "members": members, "automatic_repairs": ["relay"]}
    switch = Device.objects.create(
        name="p4", site=Device.objects.get(name="m1").site, kind="switch", roles=["cluster.p4"]
    )
    for name in ("m1", "m2", "m3"):
        ends = {"a": switch.interfaces.create(name=name), "b": Device.objects.get(name=name).interfaces.get()}
        Link.objects.create(name=f"p4-{name}", kind="lan", capacity_bps=10**9, **ends)
    apply({"cluster.deployments": [{**raft, "switch": "p4"}, {"name": "shared", "tries_writes": True}]})
    protection_apply(cluster=members_discover(), failures=1, extra_ms=25.5, actor=actor)
    return {
        "SECRET_CLUSTER_CLUSTERS__ODL__CLIENT_KEY": key,
        "SECRET_CLUSTER_CLUSTERS__ODL__PASSWORD": PASSWORD,
    }


def members_discover():
    cluster = Cluster.objects.get(name="control")
    for number in range(1, 6):
        address = f"10.30.{number}.10"
        names = {"member_id": str(number), "name": f"ctl-{number}"}
        ClusterMember.objects.create(cluster=cluster, **names, url=f"http://{address}:2379", address=address)
    return cluster
