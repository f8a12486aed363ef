"""The demo inventory: the devices of the lab's topologies, with their tokens. Safe to repeat."""

from pathlib import Path
from pkgutil import resolve_name

from django.db import transaction
from django.db.models import Q

from nfvportal.lab.topology import DEMO, Node, NodeKind, Topology, load_topology, topology_parts
from nfvportal.plugins.registry import registry
from nfvportal.portal.inventory import services
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import Device, DeviceKind, Interface, Link, LinkKind, SeedRecord, Site

SITES = {
    "branch": "Branch office",
    "hq": "Headquarters",
    "datacenter": "Data centre",
    "control": "Control network",
    "quorum": "etcd cluster",
    "p4": "Raft cluster",
}
HQ_NODES = {"gw-b", "hq-server"}
PROVIDERS = {"fiber": "Northline", "dsl": "Copperband", "lte": "Airwave"}
LAN_RATE_BPS = 1_000_000_000
KINDS: dict[NodeKind, DeviceKind] = {
    "host": DeviceKind.HOST,
    "gateway": DeviceKind.GATEWAY,
    "bridge": DeviceKind.SWITCH,
    "middlebox": DeviceKind.GATEWAY,
    "server": DeviceKind.SERVER,
    "switch": DeviceKind.SWITCH,
}


def seed_demo(agents_dir: Path, topology_names: str = "branch") -> None:
    """Create sites, devices, interfaces, links, device tokens, then what the apps add; each of them only once.

    Args:
        agents_dir: token files are written to ``<agents_dir>/<device>/token``, readable by the owner only.
        topology_names: what the lab runs, several joined by ``+``.
    """
    topologies = [load_topology(name) for name in topology_parts(topology_names)]
    is_demo = DEMO in topology_names.split("+")
    # The demo wires its data centre behind the gateway of headquarters.
    sites = {"edge": "branch", "datacenter": "hq" if is_demo else "datacenter"}
    with transaction.atomic():
        for topology in topologies:
            for node in topology.nodes:
                _seed_device(node, "hq" if node.name in HQ_NODES else sites.get(topology.name, topology.name))
            _seed_links(topology)
        names = [node.name for topology in topologies for node in topology.nodes]
        for device in Device.objects.exclude(roles=[]).filter(name__in=names):
            device_token_ensure(device, agents_dir)
        for seed in registry().demo_seeds:
            resolve_name(seed)()
        if is_demo:
            demo_setups_run()
        devices_mark(Device.objects.filter(name__in=names).values_list("pk", flat=True))


def seed_once(key: str) -> bool:
    """Return true the first time that a key is asked for. Call it in the transaction that creates the object.

    Args:
        key: ``<app>.<kind>:<name>``, e.g. ``inventory.device:gw-a``.
    """
    return SeedRecord.objects.get_or_create(key=key)[1]


def seeds_forget() -> None:
    """Let the next seeding create again what users have deleted."""
    SeedRecord.objects.all().delete()


def demo_setups_run() -> None:
    """Call each app's ``Demo.setup`` that has not finished yet."""
    setups = {f"{app.name}.demo_setup": app.demo.setup for app in registry().apps.values() if app.demo.setup}
    finished = set(SeedRecord.objects.filter(key__in=setups).values_list("key", flat=True))
    for key in sorted(setups.keys() - finished):
        with transaction.atomic():
            # The uncommitted row keeps a second worker waiting.
            if seed_once(key) and not resolve_name(setups[key])():
                SeedRecord.objects.filter(key=key).delete()


def device_token_ensure(device: Device, agents_dir: Path) -> None:
    """Write the device's token file; a file that still holds the valid token stays."""
    path = agents_dir / device.name / "token"
    if path.exists() and services.token_hash(path.read_text().strip()) == device.token_hash:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.touch(mode=0o600)
    path.write_text(services.device_token_rotate(device=device, actor=None) + "\n")


def _seed_device(node: Node, site_name: str) -> None:
    device = Device.objects.filter(name=node.name).first()
    if seed_once(f"inventory.device:{node.name}"):
        if device is None:
            title = SITES.get(site_name, site_name)
            site, _ = Site.objects.get_or_create(name=site_name, defaults={"title": title})
            kind = DeviceKind.CONTROLLER if node.program else KINDS[node.kind]
            device = Device.objects.create(name=node.name, site=site, kind=kind, roles=[])
        for interface in node.interfaces:
            Interface.objects.get_or_create(
                device=device,
                name=interface.name,
                defaults={"addresses": list(interface.addresses), "mac": interface.mac},
            )
    if device is None:
        return
    # Roles count separately, because an app may be enabled later.
    offered = [role for role in node.roles if role in registry().roles]
    new = [role for role in offered if seed_once(f"inventory.role:{node.name}/{role}")]
    # In a database from before seeds were recorded, a role that a user removed has left a desired state.
    known = {*device.roles, *device.desired_states.values_list("role", flat=True)}
    if missing := [role for role in new if role not in known]:
        device.roles += missing
        device.save(update_fields=["roles"])


def _seed_links(topology: Topology) -> None:
    ends = {(end.device.name, end.name): end for end in Interface.objects.select_related("device")}
    for link in topology.links:
        a, b = (ends.get((end.node, end.interface)) for end in (link.a, link.b))
        if not seed_once(f"inventory.link:{link.name}") or a is None or b is None:
            continue
        if not Link.objects.filter(Q(name=link.name) | Q(a=a, b=b)).exists():
            Link.objects.create(
                name=link.name,
                kind=LinkKind.LAN if link.shape is None else LinkKind.WAN,
                a=a,
                b=b,
                capacity_bps=(link.shape.rate_bps if link.shape else None) or LAN_RATE_BPS,
                delay_ms=link.shape.delay_ms if link.shape else None,
                provider=PROVIDERS.get(link.name, ""),
            )
