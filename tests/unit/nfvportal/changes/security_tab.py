"""A shop with guests, for the tests of its Security tab."""

import uuid

from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.mapping import definition_of
from apps.chains.models import Chain, DeploymentRequest
from apps.chains.seeds import catalogue_seed
from nfvportal import __version__
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.inventory.models import Device, Site
from tests.support.chains import deployed, servers_report
from tests.support.configuration import apply
from tests.support.form_pages import FormPage

GATEWAY = "shop-gw"
BLOCK, PREVENT = (f"/chains/tasks/{name}/?site=shop" for name in ("block-websites", "intrusion-prevention"))
GUESTS = {"gateway": GATEWAY, "name": "guests", "interface": "lan1", "address": "10.77.0.1/24"}
FIREWALL = {"name": "wall", "type": "firewall", "params": {"default": "allow"}}
NAT = {"name": "nat", "type": "nat", "params": {"inside": "10.0.0.0/8", "public": "203.0.113.5"}}
IPS = {"name": "ips", "type": "suricata_ips", "params": {}}
MONITOR = {"name": "count", "type": "monitor"}
FILTER = {"name": "filter", "type": "url_filter", "params": {"blocked": ["old.test"]}}


def online_gateway():
    catalogue_seed()
    apply({"wan.networks": [GUESTS]})
    Device.objects.filter(name=GATEWAY).update(status="online", agent_version=__version__)
    return Device.objects.get(name=GATEWAY)


def attach(**point):
    roles = ["wan.gateway", "chains.classifier", "chains.server"]
    point = {
        "device": GATEWAY,
        "mode": "routed",
        "lan_interface": "lan0",
        "covers_all_networks": True,
    } | point
    apply({"devices": [{"name": GATEWAY, "roles": roles}], "chains.attachment_points": [point]})
    servers_report(*shipped_types())


def live(name, *nfs, **fields):
    apply(
        {
            "chains.chains": [
                {"name": name, "attachment": GATEWAY, "rate_pps": 100, "nfs": list(nfs), **fields}
            ]
        }
    )
    return deployed(Chain.objects.get(name=name))


def deploy_requested():
    for request in DeploymentRequest.objects.all():
        request.job_id = uuid.uuid4()
        request.save()
        deployed(request.chain, job_id=request.job_id)
        request.delete()


def chains():
    return {row.name: definition_of(row) for row in Chain.objects.all()}


def functions(name):
    return [(nf["type"], nf["params"].get("networks")) for nf in chains()[name]["nfs"]]


def tab(client):
    return FormPage(client, f"{Site.objects.get(name='shop').get_absolute_url()}security/").text


def revert(admin):
    FormPage(admin, f"{ChangeSet.objects.latest('pk').get_absolute_url()}revert/").confirm()
