"""An object of each configuration section."""

from nfvportal.portal.inventory.seeds import seed_demo
from tests.support.configuration import apply
from tests.unit.nfvportal.plugins import filled_apps as filled


def fill(tmp_path, user):
    seed_demo(tmp_path, "branch+datacenter+control")
    for each in (
        filled.wan_fill,
        filled.lan_fill,
        filled.chains_fill,
        filled.mptcp_fill,
        filled.cluster_fill,
    ):
        each(user)
    vpn = {"name": "vpn", "type": "vpn", "params": {"key": {"env": "S"}}}
    apply(
        {
            "sites": [{"name": "spare", "tags": ["a"]}],
            "devices": [{"name": "spare", "site": "hq", "kind": "host"}],
            "interfaces": [{"device": "spare", "name": "e0"}],
            "recipients": [{"name": "noc", "address": {"env": "A"}, "sites": ["hq"], "kinds": ["wan"]}],
            "log_servers": [{"name": "siem", "host": "127.0.0.1"}],
            "maintenance_windows": [
                {
                    "reason": "r",
                    "tag": "a",
                    "starts_at": "2030-01-01T01:00:30Z",
                    "ends_at": "2030-01-01T02:00Z",
                }
            ],
            "netbox_sources": [
                {"name": "netbox", "url": "http://127.0.0.1:9", "token": {"env": "S"}, "roles": {"r": "host"}}
            ],
            "automation_rules": [
                {"name": "r", "event": "alarms.opened", "action": "chains.apply", "arguments": {"chain": "c"}}
            ],
            "users": [{"name": "vera", "role": "viewer", "sites": ["hq"]}],
            "wan.zone_policies": [
                {"name": "spare", "rules": ["# Mail", "deny any to internet tcp:25 # <b>"]}
            ],
            "chains.nf_types": [filled.type_body(slug="spare")],
            "chains.chains": [{"name": "spare", "rate_pps": 1, "nfs": [vpn]}],
            "cluster.deployments": [{"name": "shared", "is_protected": False}],
            "slices.slices": [filled.SLICE],
            "secrets": {
                "A": "mailto://noc:hunter22@127.0.0.1:9?to=noc@example.net&from=a@example.net",
                "S": "5" * 40,
            },
        }
    )
