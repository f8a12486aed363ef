"""TABLES: who may ask each address for what."""

from dataclasses import dataclass

from nfvportal.portal.accounts.access import Role


@dataclass(frozen=True, slots=True)
class Rule:
    """Who may, and what the answer is then to a request without a body.

    Args:
        role: the least role; ``None``: everybody, strangers too.
        status: when it is allowed; 400 and 428 show that the request got past the guard.
        is_question: asked by POST, yet nothing is changed: tokens that only read may ask.
        is_for_people: no token may, whatever its owner may.
    """

    role: Role | None
    status: int = 200
    is_question: bool = False
    is_for_people: bool = False


MEMBER, VIEWER, OPERATOR, ADMIN = Role.MEMBER, Role.VIEWER, Role.OPERATOR, Role.ADMIN
EDITED = {"GET": Rule(VIEWER), "PUT": Rule(ADMIN, 428), "PATCH": Rule(ADMIN, 428), "DELETE": Rule(ADMIN, 428)}
LISTED = {"GET": Rule(VIEWER), "POST": Rule(ADMIN, 400)}
READ = {"GET": Rule(VIEWER)}
GATEWAY_TABLES = (
    "uplinks",
    "wan-settings",
    "networks",
    "dhcp-reservations",
    "port-forwards",
    "public-addresses",
    "static-routes",
    "lan-settings",
    "remote-access",
    "dynamic-dns",
)
LAN_FORMS = (
    *("set-up", "wan-settings", "connect", "branches/add", "tunnels/add", "links/{pk}"),
    *(
        "dynamic-dns",
        "remote-access",
        "remote-access/key",
        "remote-access/devices",
        "remote-access/devices/add",
    ),
    "headquarters/add",
    "headquarters/{pk}",
    "uplinks/add",
    "uplinks/{pk}",
    "policies/add",
    "policies/{pk}",
    "settings/{part}",
    "{kind}/add",
    "{kind}/{pk}",
)
ALARM_VERBS = ("acknowledge", "unacknowledge")
NOTIFICATIONS = {
    "/api/v1/notifications/recipients/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN, 400)},
    "/api/v1/notifications/recipients/{pk}/": {
        "GET": Rule(ADMIN),
        "PUT": Rule(ADMIN, 428),
        "PATCH": Rule(ADMIN, 428),
        "DELETE": Rule(ADMIN, 428),
    },
    "/api/v1/notifications/recipients/{pk}/test/": {"POST": Rule(ADMIN, 202)},
    "/api/v1/notifications/log-servers/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN, 400)},
    "/api/v1/notifications/log-servers/{pk}/": {**EDITED, "GET": Rule(ADMIN)},
    "/api/v1/notifications/maintenance-windows/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/notifications/maintenance-windows/{pk}/": {
        "GET": Rule(VIEWER),
        "PUT": Rule(OPERATOR, 428),
        "PATCH": Rule(OPERATOR, 428),
        "DELETE": Rule(OPERATOR, 428),
    },
    "/api/v1/notifications/messages/": {"GET": Rule(ADMIN)},
    "/api/v1/notifications/messages/{pk}/": {"GET": Rule(ADMIN)},
}
HISTORY = {
    **{f"/api/v1/wan/lan-hosts/{path}": READ for path in ("", "export/", "{pk}/", "{pk}/records/")},
    **{f"/api/v1/wan/firewall-log/{one}": READ for one in ("", "{pk}/")},
    "/api/v1/wan/tool-runs/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/wan/tool-runs/{pk}/": READ,
    "/api/v1/wan/tool-runs/{pk}/file/": {"GET": Rule(VIEWER, 404)},  # it is a speed test
    "/api/v1/inventory/sites/{pk}/timeline/": READ,
    "/api/v1/search/": READ,
}


REST: dict[str, dict[str, Rule]] = {
    **{f"/api/v1/interfaces/{path}": READ for path in ("", "events/", "runs/", "runs/{pk}/")},
    "/api/v1/interfaces/queries/{query}/": {"POST": Rule(VIEWER, is_question=True)},
    "/api/v1/interfaces/actions/{action}/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/interfaces/runs/{pk}/undo/": {"POST": Rule(OPERATOR, 409)},  # it changed nothing
    "/api/v1/automation/rules/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/automation/rules/{pk}/": READ | dict.fromkeys(("PUT", "PATCH", "DELETE"), Rule(OPERATOR, 428)),
    **{
        f"/api/v1/automation/rules/{{pk}}/{verb}/": {"POST": Rule(OPERATOR)} for verb in ("enable", "disable")
    },
    "/automation/rules/dry-run/": {"POST": Rule(VIEWER, 400, is_question=True)},  # the same, as HTML
    "/api/v1/automation/rules/dry-run/": {"POST": Rule(VIEWER, 400, is_question=True)},
    **{f"/api/v1/automation/{path}/": READ for path in ("rules/{pk}/dry-run", "matches", "matches/{pk}")},
    "/api/v1/slices/slices/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/slices/slices/{pk}/": READ | dict.fromkeys(("PUT", "PATCH", "DELETE"), Rule(OPERATOR, 428)),
    "/api/v1/slices/slices/{pk}/replan/": {"POST": Rule(OPERATOR, 409)},  # no link is measured
    "/api/v1/slices/slices/dry-run/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/slices/templates/": READ,
    "/api/v1/slices/slices/{pk}/assurance/": READ,
    "/api/docs/": {"GET": Rule(None)},
    "/api/v1/schema/": {"GET": Rule(None)},
    "/api/v1/tokens/": {"GET": Rule(VIEWER), "POST": Rule(VIEWER, 400, is_for_people=True)},
    "/api/v1/tokens/{pk}/": {"GET": Rule(VIEWER), "DELETE": Rule(VIEWER, 204)},
    "/api/v1/audit/": {"GET": Rule(ADMIN)},
    "/api/v1/audit/{pk}/": {"GET": Rule(ADMIN)},
    **{f"/api/v1/config/changes/{one}": READ for one in ("", "{pk}/")},
    "/api/v1/config/changes/{pk}/revert/": {"POST": Rule(OPERATOR)},
    "/api/v1/config/export/": {"GET": Rule(ADMIN)},
    "/api/v1/config/schema/": {"GET": Rule(None)},
    "/api/v1/config/diff/": {"POST": Rule(ADMIN, 400)},
    "/api/v1/config/apply/": {"POST": Rule(ADMIN, 400)},
    "/api/v1/config/runs/{pk}/": {"GET": Rule(ADMIN)},
    "/api/v1/rule-groups/": LISTED,
    "/api/v1/rule-groups/{pk}/": EDITED,
    "/api/v1/block-lists/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN, 400)},
    "/api/v1/block-lists/{pk}/": {**EDITED, "GET": Rule(ADMIN)},
    "/api/v1/block-lists/{pk}/fetch/": {"POST": Rule(ADMIN, 400)},  # it has no source
    "/api/v1/block-list-versions/": LISTED,
    "/api/v1/block-list-versions/{pk}/": READ,
    "/api/v1/block-list-versions/{pk}/use/": {"POST": Rule(ADMIN)},
    "/api/v1/netbox/sources/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN, 400)},
    "/api/v1/netbox/sources/{pk}/": {**EDITED, "GET": Rule(ADMIN)},
    "/api/v1/netbox/sources/{pk}/diff/": {"POST": Rule(ADMIN, 202)},
    "/api/v1/netbox/sources/{pk}/apply/": {"POST": Rule(ADMIN, 202)},
    "/api/v1/alarms/": READ,
    "/api/v1/alarms/{pk}/": READ,
    **{f"/api/v1/alarms/{verb}/": {"POST": Rule(OPERATOR, 400)} for verb in ("acknowledge", "unacknowledge")},
    **{f"/api/v1/alarms/{{pk}}/{verb}/": {"POST": Rule(OPERATOR)} for verb in ALARM_VERBS},
    "/api/v1/events/": READ,
    "/api/v1/events/{pk}/": READ,
    "/api/v1/jobs/": READ,
    "/api/v1/jobs/{pk}/": READ,
    "/api/v1/jobs/{pk}/cancel/": {"POST": Rule(OPERATOR)},
    **NOTIFICATIONS,
    "/api/v1/inventory/sites/": LISTED,
    "/api/v1/inventory/sites/{pk}/": EDITED,
    "/api/v1/inventory/sites/{pk}/removal/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN, 428)},
    "/api/v1/inventory/devices/": LISTED,
    "/api/v1/inventory/devices/{pk}/": EDITED,
    "/api/v1/inventory/devices/{pk}/rotate-token/": {"POST": Rule(ADMIN)},
    "/api/v1/inventory/devices/{pk}/retry-change/": {"POST": Rule(ADMIN, 400)},
    "/api/v1/inventory/devices/update-agents/": {"POST": Rule(ADMIN, 202)},
    "/api/v1/inventory/devices/enrolment-commands/": {"POST": Rule(ADMIN)},
    "/api/v1/wan/branches/": {"POST": Rule(ADMIN, 400)},
    "/api/v1/wan/branches/import/": {"POST": Rule(ADMIN, 400)},
    "/api/v1/inventory/devices/{pk}/desired-states/": READ,
    "/api/v1/inventory/devices/{pk}/join/": {"POST": Rule(ADMIN)},
    "/api/v1/inventory/join/": {"POST": Rule(None, 400)},  # with a code
    "/api/v1/inventory/interfaces/": LISTED,
    "/api/v1/inventory/interfaces/{pk}/": EDITED,
    "/api/v1/inventory/links/": LISTED,
    "/api/v1/inventory/links/{pk}/": EDITED,
    "/api/v1/lab/": {"GET": Rule(VIEWER, 503)},  # no lab runs here
    "/api/v1/lab/topologies/": READ,
    "/api/v1/lab/traffic/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/lab/faults/": {"GET": Rule(VIEWER, 503), "POST": Rule(OPERATOR, 400)},
    "/api/v1/lab/faults/{link}/": {"DELETE": Rule(OPERATOR, 503)},
    "/api/v1/chains/nf-types/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/chains/nf-types/{slug}/": {
        "GET": Rule(VIEWER),
        "PATCH": Rule(OPERATOR, 428),
        "DELETE": Rule(OPERATOR, 428),
    },
    "/api/v1/chains/chains/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/chains/chains/{name}/": {
        "GET": Rule(VIEWER),
        "PUT": Rule(OPERATOR, 428),
        "DELETE": Rule(OPERATOR, 428),
    },
    "/api/v1/chains/chains/analyse/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/chains/chains/import/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/chains/chains/what-if/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/chains/chains/{name}/export/": READ,
    "/api/v1/chains/chains/{name}/plan/": {"POST": Rule(OPERATOR, 202)},
    "/api/v1/chains/chains/{name}/rollback/": {"POST": Rule(OPERATOR, 400)},  # nothing was live before
    "/api/v1/chains/chains/{name}/remove/": {"POST": Rule(OPERATOR, 400)},  # it is not deployed
    "/api/v1/chains/chains/{name}/trace/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/chains/chains/{name}/rollout/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/chains/appliances/": LISTED,
    "/api/v1/chains/appliances/{pk}/": EDITED,
    "/api/v1/chains/attachment-points/": LISTED,
    "/api/v1/chains/attachment-points/{pk}/": EDITED,
    "/api/v1/chains/rule-sets/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN, 400)},
    "/api/v1/chains/rule-sets/{pk}/": {**EDITED, "GET": Rule(ADMIN)},
    "/api/v1/chains/rule-sets/{pk}/fetch/": {"POST": Rule(ADMIN, 400)},  # it has no URL
    "/api/v1/chains/rule-set-versions/": LISTED,
    "/api/v1/chains/rule-set-versions/{pk}/": READ,
    "/api/v1/chains/rule-set-versions/{pk}/rollout/": {"POST": Rule(ADMIN, 202)},
    "/api/v1/chains/signature-overrides/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/chains/signature-overrides/{pk}/": {
        "GET": Rule(VIEWER),
        **dict.fromkeys(("PUT", "PATCH", "DELETE"), Rule(OPERATOR, 428)),
    },
    "/api/v1/chains/plans/": READ,
    "/api/v1/chains/plans/{pk}/": READ,
    "/api/v1/chains/plans/{pk}/diff/": {"GET": Rule(VIEWER, 400)},
    "/api/v1/chains/plans/{pk}/ended-connections/": {"GET": Rule(VIEWER, 400)},
    "/api/v1/chains/plans/{pk}/apply/": {"POST": Rule(OPERATOR, 400)},  # the plan is infeasible
    "/api/v1/chains/plans/{pk}/verify/": {"POST": Rule(OPERATOR, 202)},
    "/api/v1/chains/placements/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 202)},
    "/api/v1/chains/placements/{pk}/": READ,
    "/api/v1/chains/deployments/": READ,
    "/api/v1/chains/deployments/{pk}/": READ,
    "/api/v1/chains/charts/{slug}/": {"GET": Rule(VIEWER, 404)},
    "/api/v1/chains/installed-types/": READ,
    "/api/v1/chains/form-choices/": READ,
    "/api/v1/chains/check-params/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/chains/steering/": READ,
    "/api/v1/chains/chains/{name}/revisions/": READ,
    "/api/v1/chains/chains/{name}/restore/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/chains/chains/{name}/alerts/": READ,
    "/api/v1/chains/chains/{name}/hops/": READ,
    "/api/v1/chains/chains/{name}/latency/": READ,
    **{
        f"/api/v1/{table}/{name}/": rule
        for table in (
            "inventory/sites",
            "inventory/devices",
            "inventory/interfaces",
            "inventory/links",
            "wan/site-pairs",
        )
        for name, rule in (("export", READ), ("import", {"POST": Rule(ADMIN, 400)}))
    },
    "/api/v1/cluster/deployments/": LISTED,
    "/api/v1/cluster/deployments/{pk}/": EDITED,
    "/api/v1/cluster/deployments/{pk}/status/": READ,
    "/api/v1/cluster/deployments/{pk}/p4/": {"GET": Rule(VIEWER, 400)},
    "/api/v1/cluster/deployments/{pk}/replace/": {"POST": Rule(ADMIN, 400)},
    "/api/v1/cluster/deployments/{pk}/snapshot/": {"POST": Rule(ADMIN)},
    **{
        f"/api/v1/cluster/deployments/{{pk}}/{path}/": {"POST": Rule(ADMIN, 400)}
        for path in ("restore", "start-rotation", "finish-rotation")
    },
    "/api/v1/cluster/clients/": LISTED,
    "/api/v1/cluster/clients/{pk}/": EDITED,
    "/api/v1/cluster/clients/{pk}/connection/": {"POST": Rule(ADMIN)},
    "/api/v1/cluster/clusters/": LISTED,
    "/api/v1/cluster/clusters/{pk}/": EDITED,
    "/api/v1/cluster/clusters/{pk}/gameday/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/cluster/clusters/{pk}/state/": READ,
    "/api/v1/cluster/clusters/{pk}/history/": READ,
    "/api/v1/cluster/clusters/{pk}/what-if/": {"GET": Rule(VIEWER, 400)},
    "/api/v1/cluster/clusters/{pk}/leader/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/cluster/clusters/{pk}/automatic/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/cluster/clusters/{pk}/relays/": {"POST": Rule(OPERATOR, 400), "DELETE": Rule(OPERATOR, 204)},
    "/api/v1/cluster/clusters/{pk}/protection/": {  # no member has answered yet
        "GET": Rule(VIEWER, 204),
        "PUT": Rule(OPERATOR, 400),
        "DELETE": Rule(OPERATOR, 204),
    },
    "/api/v1/cluster/clusters/{pk}/protection/export/": {"GET": Rule(VIEWER, 400)},
    "/api/v1/cluster/clusters/{pk}/protection/switches/": READ,
    "/api/v1/cluster/clusters/{pk}/protection/plan/": {"POST": Rule(OPERATOR, 400)},
    "/api/v1/wan/site-pairs/": LISTED,
    "/api/v1/wan/site-pairs/{pk}/": EDITED,
    "/api/v1/wan/gateway-routing/": LISTED,
    "/api/v1/wan/gateway-routing/{pk}/": EDITED,
    "/api/v1/wan/bgp-neighbours/": LISTED,
    "/api/v1/wan/bgp-neighbours/{pk}/": EDITED,
    "/api/v1/wan/ipsec-peers/": LISTED,
    "/api/v1/wan/ipsec-peers/{pk}/": EDITED,
    **{f"/api/v1/wan/{table}/": LISTED for table in (*GATEWAY_TABLES, "zone-policies")},
    **{f"/api/v1/wan/{table}/{{pk}}/": EDITED for table in (*GATEWAY_TABLES, "zone-policies")},
    "/api/v1/wan/remote-access/{pk}/new-key/": {"POST": Rule(ADMIN, 204)},
    **{
        f"/api/v1/wan/{table}/": {**LISTED, "GET": Rule(ADMIN)}
        for table in ("people-groups", "remote-devices")
    },
    "/api/v1/wan/people-groups/{pk}/": {**EDITED, "GET": Rule(ADMIN)},
    "/api/v1/wan/remote-devices/{pk}/": {"GET": Rule(ADMIN), "DELETE": Rule(ADMIN, 204)},
    "/api/v1/wan/remote-devices/{pk}/renew/": {"POST": Rule(ADMIN, 400)},  # its owner has no role
    **{f"/api/v1/wan/direct-tunnels/{one}": READ for one in ("", "{pk}/")},
    "/api/v1/wan/lan-status/": {"GET": Rule(VIEWER, 404)},
    **{f"/api/v1/wan/uplink-status/{one}": READ for one in ("", "{pk}/")},
    "/api/v1/wan/gateways/{name}/troubleshoot/": {"GET": Rule(VIEWER, 404), "POST": Rule(OPERATOR, 404)},
    **HISTORY,
    "/api/v1/wan/standbys/": LISTED,
    "/api/v1/wan/standbys/{pk}/": EDITED,
    "/api/v1/wan/failover-tests/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/wan/failover-tests/{pk}/": {"GET": Rule(VIEWER), "DELETE": Rule(OPERATOR, 204)},
    "/api/v1/wan/site-pairs/{pk}/troubleshoot/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/wan/links/": READ,
    "/api/v1/wan/links/{pk}/": READ,
    "/api/v1/wan/virtual-subnets/": READ,
    "/api/v1/wan/virtual-subnets/{pk}/": READ,
    "/api/v1/wan/map-epochs/": READ,
    "/api/v1/wan/map-epochs/{pk}/": READ,
    "/api/v1/wan/failovers/": READ,
    "/api/v1/wan/failovers/{pk}/": READ,
    "/api/v1/wan/map/": {"GET": Rule(VIEWER), "PUT": Rule(OPERATOR, 428)},
    "/api/v1/wan/samples/": {"GET": Rule(VIEWER, 400)},
    "/api/v1/wan/host-settings/": {"GET": Rule(VIEWER, 404)},
    "/api/v1/wan/report/": READ,
    "/api/v1/wan/report/export/": READ,
    "/api/v1/wan/charts/{name}/": READ,
    "/api/v1/mptcp/connections/": READ,
    "/api/v1/mptcp/connections/{pk}/": READ,
    "/api/v1/mptcp/connections/{pk}/paths/": READ,
    "/api/v1/mptcp/connections/{pk}/chart/": READ,
    "/api/v1/mptcp/block-rules/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/mptcp/block-rules/{pk}/": READ,
    "/api/v1/mptcp/block-rules/{pk}/unblock/": {"POST": Rule(OPERATOR)},
    "/api/v1/mptcp/subscriptions/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR, 400)},
    "/api/v1/mptcp/subscriptions/{pk}/": {"GET": Rule(OPERATOR), "DELETE": Rule(OPERATOR, 204)},
    "/api/v1/mptcp/subflows/": READ,
    "/api/v1/mptcp/subflows/{pk}/": READ,
    "/api/v1/mptcp/lookup/": {"GET": Rule(VIEWER, 400), "POST": Rule(VIEWER, 400, is_question=True)},
    "/api/v1/mptcp/captures/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR, 400)},
    "/api/v1/mptcp/captures/{pk}/": {"GET": Rule(VIEWER), "DELETE": Rule(OPERATOR, 204)},
    "/api/v1/mptcp/captures/{pk}/accuracy/": {"POST": Rule(OPERATOR, 400)},  # it was not read yet
    "/api/v1/mptcp/accuracy/": READ,
    "/api/v1/mptcp/sensors/": READ,
    "/api/v1/mptcp/sensors/{device}/": {"PUT": Rule(OPERATOR, 400)},
    "/api/v1/mptcp/collectors/": READ,
    "/api/v1/mptcp/collectors/{device}/": {"PUT": Rule(OPERATOR, 404)},  # it has not the role
    "/api/v1/mptcp/domains/": READ,
    "/api/v1/mptcp/domains/{pk}/": READ,
    "/api/v1/mptcp/changes/": READ,
    "/api/v1/mptcp/changes/{pk}/": READ,
}
# Of a maintenance window; ``tests/unit/nfvportal/changes`` has the other sections.
CHANGES = {
    **{f"/config/{path}/": READ for path in ("changes", "changes/{pk}", "objects", "objects/{section}")},
    "/config/changes/{pk}/revert/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR)},
    "/alarms/safe-values/{name}/{pk}/": {"GET": Rule(OPERATOR, 404), "POST": Rule(OPERATOR, 404)},
    "/config/objects/{section}/add/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR)},
    "/config/objects/{section}/{pk}/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR)},
}
PAGES: dict[str, dict[str, Rule]] = {
    "/join/{code}": {"GET": Rule(None)},
    "/join/agent.zip": {"GET": Rule(None)},
    "/join/agent.zip.sig": {"GET": Rule(None, 404)},  # until it is signed
    "/metrics": {"GET": Rule(VIEWER)},
    "/health/kernel-builds/": READ,
    "/": READ,
    "/tokens/": {"GET": Rule(VIEWER), "POST": Rule(VIEWER)},
    "/tokens/{token_id}/revoke/": {"POST": Rule(VIEWER, 302)},
    "/password/": {"GET": Rule(MEMBER), "POST": Rule(MEMBER)},
    "/audit/": {"GET": Rule(ADMIN)},
    "/config/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    **CHANGES,
    "/sites/change/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    **{
        f"/devices/{{device_id}}/{task}/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)}
        for task in ("replace", "revoke")
    },
    "/config/export/": {"GET": Rule(ADMIN)},
    "/config/runs/{pk}/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN, 302)},
    "/lists/": READ,
    "/log-servers/": {"GET": Rule(ADMIN)},
    "/lists/groups/": READ,
    "/lists/files/{sha256}": {"GET": Rule(ADMIN, 404)},  # or a device that uses the list
    "/config/netbox/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/config/netbox/{pk}/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/config/netbox/{pk}/preview/": {"POST": Rule(ADMIN, 302)},
    "/alarms/": READ,
    "/alarms/silences/": {"GET": Rule(VIEWER), "POST": Rule(OPERATOR)},
    "/alarms/silences/{pk}/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR)},
    **{f"/automation/{path}": READ for path in ("", "actions/", "rules/{pk}/")},
    "/automation/rules/add/": READ,
    "/events/": READ,
    "/sites/": READ,
    "/sites/{pk}/": READ,
    "/sites/{pk}/edit/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/sites/{pk}/explain/": {"GET": Rule(VIEWER, 302)},
    **{f"/sites/{{pk}}/{part}/": READ for part in ("history", "findings", "{tab}")},
    "/sites/{pk}/remove/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/search/": READ,
    "/manual/": READ,
    "/manual/{path}": READ,
    "/devices/": READ,
    "/devices/{device_id}/": READ,
    "/devices/enrolment/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/devices/add/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/devices/{device_id}/join/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/jobs/": READ,
    "/jobs/{job_id}/": READ,
    "/wan/": READ,
    "/wan/sites/add/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/wan/report/": READ,
    "/wan/my-devices/": {"GET": Rule(MEMBER), "POST": Rule(MEMBER)},
    "/wan/vpn-devices/{pk}/": {"GET": Rule(MEMBER, 404)},  # tests/unit/wan has those of the owner
    **{f"/wan/lan-hosts/{one}": READ for one in ("", "{pk}/")},
    "/wan/ipsec-peers/{pk}/": READ,
    "/wan/lan-hosts/{pk}/unblock/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/wan/lan-hosts/{pk}/block/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/wan/tool-runs/{pk}/bandwidth/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/wan/gateways/{name}/tools/": {"GET": Rule(VIEWER, 404), "POST": Rule(VIEWER, 404)},
    "/wan/hosts/{name}/": {"GET": Rule(VIEWER, 404)},
    "/wan/gateways/{name}/": {"GET": Rule(VIEWER, 404)},
    "/wan/gateways/{name}/change/": {"POST": Rule(ADMIN, 404)},
    "/wan/gateways/{name}/routing/": {"GET": Rule(VIEWER, 404)},
    **{
        f"/wan/gateways/{{name}}/{form}/": {"GET": Rule(ADMIN, 404), "POST": Rule(ADMIN, 404)}
        for form in LAN_FORMS
    },
    "/wan/pairs/": READ,
    **{f"/wan/pairs/{{name}}/{part}": {"GET": Rule(VIEWER, 302)} for part in ("", "troubleshoot/")},
    "/chains/": READ,
    "/chains/new/": {"GET": Rule(OPERATOR)},
    "/chains/catalogue/": READ,
    "/chains/placement/": READ,
    "/chains/fabric/devices/": READ,
    "/chains/servers/add/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/chains/tasks/unblock-websites/": {"GET": Rule(ADMIN, 404), "POST": Rule(ADMIN, 404)},  # it needs a site
    "/chains/tasks/change/{name}/{nf}/": {"GET": Rule(ADMIN, 404), "POST": Rule(ADMIN, 404)},
    "/chains/tasks/turn-off/{name}/{nf}/": {"GET": Rule(ADMIN, 404), "POST": Rule(ADMIN, 404)},
    "/chains/tasks/block-websites/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/chains/tasks/intrusion-prevention/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/chains/classifiers/add/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/chains/classifiers/{device_id}/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/chains/classifiers/{device_id}/remove/": {
        "GET": Rule(ADMIN),
        "POST": Rule(ADMIN),
    },  # a chain is installed
    "/chains/demo/split-signature/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR, 302)},
    "/chains/{name}/rollout/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR)},
    "/chains/appliances/all/": READ,
    "/chains/appliances/add/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/chains/appliances/{pk}/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/chains/suricata/rule-sets/": READ,
    "/chains/suricata/rule-sets/add/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/chains/suricata/rule-sets/{pk}/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)},
    "/chains/suricata/overrides/add/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR)},
    "/chains/suricata/overrides/{pk}/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR)},
    "/chains/rule-sets/files/{sha256}": {"GET": Rule(ADMIN, 404)},  # or a chain server
    "/chains/plans/{plan_id}/": READ,
    "/chains/{name}/": READ,
    "/slices/": READ,
    "/slices/{name}/": READ,
    "/slices/add/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR)},
    "/slices/{name}/edit/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR)},
    "/mptcp/": READ,
    "/mptcp/upload/": {"GET": Rule(OPERATOR)},
    "/mptcp/accuracy/": READ,
    **{f"/mptcp/{name}/": READ for name in ("connections", "block-rules", "captures", "sites")},
    **{f"/mptcp/{name}/": READ for name in ("sensors", "collectors")},
    **{
        f"/mptcp/{name}/add/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)} for name in ("sensors", "collectors")
    },
    "/mptcp/captures/{capture_id}/": READ,
    "/mptcp/connections/{connection_id}/": READ,
    "/cluster/": READ,
    "/cluster/deployments/{pk}/": READ,
    "/cluster/deployments/{pk}/change/": {"POST": Rule(ADMIN)},
    "/cluster/{pk}/": READ,
    **{
        f"/cluster/{path}/": {"GET": Rule(ADMIN), "POST": Rule(ADMIN)}
        for path in ("add", "deploy", "devices/add", "links/add", "{pk}/edit")
    },
    "/cluster/{pk}/protection/": {"GET": Rule(OPERATOR), "POST": Rule(OPERATOR)},
}
# Login and logout must be open; what is not an address answers 404 to everybody. They have tests of their own.
CHAIN = "asked-for"
DOORS = {
    *(
        "/login/",
        "/logout/",
        "/admin/login/",
        "/admin/logout/",
        "/admin/password_change/",
    ),
    *("/api/.*", "/api/docs"),
    *(f"/login/{path}/" for path in ("again", "cancelled", "{provider_id}", "{provider_id}/callback")),
    *(f"/second-factor/{path}" for path in ("", "authenticate/", "reauthenticate/", "totp/activate/")),
    *(f"/second-factor/{path}/" for path in ("totp/deactivate", "recovery-codes", "recovery-codes/generate")),
    "/second-factor/recovery-codes/download/",
}

# What people may who are limited to some sites, as far as their role allows; all else is closed to them.
BY_SITE = {
    *(f"{method} {path}" for path, rules in HISTORY.items() for method in rules),
    *("GET /wan/ipsec-peers/{pk}/", "GET /api/v1/wan/ipsec-peers/", "GET /api/v1/wan/ipsec-peers/{pk}/"),
    *("GET /wan/lan-hosts/", "GET /wan/lan-hosts/{pk}/"),
    *(f"{method} /wan/gateways/{{name}}/tools/" for method in ("GET", "POST")),
    *(f"{method} {path}" for path, rules in CHANGES.items() for method in rules),
    *(f"{method} {path}" for path, rules in REST.items() if "/config/changes/" in path for method in rules),
    *(f"GET /api/v1/interfaces/{path}" for path in ("", "events/", "runs/", "runs/{pk}/")),
    "GET /events/",
    *(f"GET /api/v1/{table}/" for table in ("alarms", "events", "tokens")),
    *(f"GET /api/v1/wan/{path}/" for path in ("map", "samples", "report", "report/export", "host-settings")),
    *(f"GET /api/v1/{table}/{{pk}}/" for table in ("alarms", "events", "tokens")),
    *(f"GET /api/v1/inventory/{table}/" for table in ("sites", "devices", "interfaces", "links")),
    *(f"GET /api/v1/inventory/{table}/{{pk}}/" for table in ("sites", "devices", "interfaces", "links")),
    *(f"GET /api/v1/inventory/{table}/export/" for table in ("sites", "devices", "interfaces", "links")),
    *(
        f"GET /api/v1/wan/{table}/"
        for table in ("site-pairs", "links", "virtual-subnets", "map-epochs", "failovers")
    ),
    *(
        f"GET /api/v1/wan/{table}/{{pk}}/"
        for table in ("site-pairs", "links", "virtual-subnets", "map-epochs")
    ),
    *(
        f"GET /api/v1/wan/{table}/{one}"
        for table in (
            "standbys",
            "gateway-routing",
            "bgp-neighbours",
            "uplink-status",
            "direct-tunnels",
            *GATEWAY_TABLES,
        )
        for one in ("", "{pk}/")
    ),
    *(f"{method} /api/v1/wan/failover-tests/" for method in ("GET", "POST")),
    *(f"{method} /api/v1/wan/failover-tests/{{pk}}/" for method in ("GET", "DELETE")),
    "GET /wan/gateways/{name}/routing/",
    "GET /api/v1/wan/lan-status/",
    *("GET /wan/my-devices/", "POST /wan/my-devices/", "GET /wan/vpn-devices/{pk}/"),
    *(f"{method} /api/v1/wan/site-pairs/{{pk}}/troubleshoot/" for method in ("GET", "POST")),
    *(f"{method} /api/v1/wan/gateways/{{name}}/troubleshoot/" for method in ("GET", "POST")),
    "GET /wan/pairs/{name}/troubleshoot/",
    "GET /wan/gateways/{name}/",
    *("GET /api/v1/wan/failovers/{pk}/", "GET /api/v1/wan/site-pairs/export/", "PUT /api/v1/wan/map/"),
    *(f"POST /api/v1/alarms/{{pk}}/{verb}/" for verb in ALARM_VERBS),
    *(
        f"{method} {path}"
        for path, rules in REST.items()
        if path.startswith("/api/v1/notifications/maintenance-windows/")
        for method in rules
    ),
    *(f"{method} /alarms/silences/{path}" for method in ("GET", "POST") for path in ("", "{pk}/")),
    *(
        "GET /api/v1/inventory/devices/{pk}/desired-states/",
        "POST /api/v1/tokens/",
        "DELETE /api/v1/tokens/{pk}/",
    ),
    *(f"GET {path}" for path in ("/tokens/", "/password/", "/alarms/", "/devices/", "/devices/{device_id}/")),
    "GET /health/kernel-builds/",
    *(
        "GET /sites/",
        "GET /sites/{pk}/",
        *(f"GET /sites/{{pk}}/{part}/" for part in ("explain", "history", "findings", "{tab}")),
        "GET /search/",
        "GET /manual/",
        "GET /manual/{path}",
    ),
    *("POST /tokens/", "POST /password/", "POST /tokens/{token_id}/revoke/"),
    *(f"GET /wan/{path}" for path in ("", "report/", "pairs/", "pairs/{name}/", "hosts/{name}/")),
}
