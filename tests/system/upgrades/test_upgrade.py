"""Databases, state directories and backups of earlier releases open whole."""

import hashlib
import json
import re
from datetime import UTC, datetime, timedelta

import pytest
from django.contrib.auth.models import User
from django.test import Client
from django.utils import timezone

from apps.chains.mapping import definition_of
from apps.chains.models import Chain, Deployment
from apps.chains.services.chains import chain_update
from apps.cluster.models import Cluster
from apps.cluster.models import Deployment as ClusterDeployment
from apps.mptcp.models import Capture, Sensor, Subscription
from apps.mptcp.services.captures import capture_open
from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.routing.portal.models import BgpNeighbour
from nfvportal.agent.desired import DesiredStore
from nfvportal.portal.accounts.sealing import unseal
from nfvportal.portal.alarms.selectors import open_alarms
from nfvportal.portal.alarms.services import alarms_retain, alarms_sweep
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.config.services import config_apply, config_export
from nfvportal.portal.fleet.sessions import device_identify
from nfvportal.portal.inventory.desired_states import desired_frames, device_reconcile, held_roles_note
from nfvportal.portal.inventory.held import HELD
from nfvportal.portal.inventory.models import DesiredState, Device
from nfvportal.portal.notices.models import Recipient
from nfvportal.server.keys import keys_ensure
from nfvportal.server.postgres import binaries_find, binaries_major
from tests.support.chains import deployed
from tests.system.upgrades.installation import HERE, RELEASES, WITH_BACKUPS
from tests.system.upgrades.values import differences

every_release = pytest.mark.parametrize("release", RELEASES)
first_release = pytest.mark.parametrize("release", ["a82d4e8"])

# Columns that an upgrade may rewrite or replace; other tests here check what became of them.
RECOMPUTED = {
    "inventory_desiredstate": {"spec", "revision", "changed_at", "size_bytes", "problem"},
    "audit_auditentry": {"subject"},  # a webhook's URL loses its path
    "wan_wanlink": {"provider_report"},  # now the uplink's; the REST responses show it as before
    "automation_rule": {"arguments"},  # secrets are encrypted; the REST responses show them opened
}
REWRITTEN = {
    **dict.fromkeys(RELEASES, RECOMPUTED),
    "a82d4e8": {
        **RECOMPUTED,
        "audit_auditentry": {"subject", "before", "after"},  # secrets are masked
        "chains_chain": {"definition"},  # secrets are encrypted, as in the next two
        "chains_chainrevision": {"definition"},
        "chains_plan": {"inputs"},
        "chains_deployment": {"servers"},  # now device_ids
        "wan_failoverevent": {"acknowledged_by_id"},  # now the user's name
    },
}
MOVED_TABLES = {"chains_chainalarm", "mptcp_alarm"}  # into the shared alarms
WORK_QUEUES = {"inventory_devicemark"}
ADDED_UNTIL_645A898 = (
    "automation_match", "automation_rule", "chains_attachmentpoint", "chains_changehold", "cluster_deployment",
    "cluster_deploymentclient", "cluster_deploymentmember", "interfaces_actionrun", "netbox_source", "slices_slice",
    "wan_bgpneighbour", "wan_gatewayrouting", "wan_reservation", "wan_reservationreport",
)  # fmt: skip
ADDED_UNTIL_5DD0176 = (
    *ADDED_UNTIL_645A898, "chains_ruleset", "chains_rulesetversion", "chains_signatureoverride", "wan_classmonth",
    "wan_dhcpreservation", "wan_drill", "wan_formerlink", "wan_lannetwork", "wan_lanreport", "wan_lansettings",
    "wan_linkhour", "wan_linkminute", "wan_linksample", "wan_portforward", "wan_standby", "wan_usagehour",
    "wan_zonepolicy",
)  # fmt: skip
ADDED_UNTIL_2019441 = (
    *ADDED_UNTIL_5DD0176, "chains_appliance", "chains_chainminute", "config_changerecord", "config_changeset",
    "inventory_queuedsummary", "inventory_summarystream", "wan_busiesthost", "wan_deniedconnection",
    "wan_gatewayload", "wan_lanhost", "wan_minutepack", "wan_peerloss", "wan_toolrun",
)  # fmt: skip
# Tables that a release's recording must fill.
FILLED = {
    "645a898": ADDED_UNTIL_645A898,
    "5dd0176": ADDED_UNTIL_5DD0176,
    "2019441": ADDED_UNTIL_2019441,
    "9164936d": (*ADDED_UNTIL_2019441, "chains_chaindrop", "wan_measuredrate"),
}


# Table -> the column in whose JSON a migration renames these keys.
RENAMED_IN = {
    "chains_plan": "content", "chains_chainplacement": "content", "mptcp_capture": "report", "mptcp_changelog": "data",
}  # fmt: skip
RENAMED_KEYS = {"witness": "message", "words": "message", "replies_meet": "return_nfs", "refused": "rejected"}


def with_todays_keys(row, column):
    def rename(pairs):
        return {RENAMED_KEYS.get(name, name): value for name, value in pairs}

    return row | {column: json.loads(json.dumps(row[column]), object_pairs_hook=rename)}


def with_branch_settings(tables):
    """Give each site pair the columns that have moved to the WAN settings of its branch."""
    settings = {row["id"]: row for row in tables.get("wan_wansettings", ())}
    pairs = [settings.get(row.get("settings_id"), {}) | row for row in tables.get("wan_sitepair", ())]
    return tables | {"wan_sitepair": pairs}


def lost_rows(before, after, rewritten):
    """Return the rows of ``before`` that ``after`` does not have with the same values, by table."""
    lost, after = {}, with_branch_settings(after)
    for table, rows in before.items():
        if rows and table not in MOVED_TABLES | WORK_QUEUES:
            if table in RENAMED_IN:
                rows = [with_todays_keys(row, RENAMED_IN[table]) for row in rows]
            columns = sorted(rows[0].keys() - rewritten.get(table, set()))
            if table == "chains_nftype":  # built-in types follow the catalogue of the running version
                columns = ["id", "slug", "version"]
            kept = {
                json.dumps([row.get(name, "missing") for name in columns]) for row in after.get(table, ())
            }
            changed = [row for row in rows if json.dumps([row[name] for name in columns]) not in kept]
            if missing := [row for row in changed if not is_extended(row, columns, after.get(table, ()))]:
                lost[table] = missing
    return lost


def is_extended(row, columns, rows):
    """Whether a row has only gained keys in its JSON values, such as the defaults that it relied on."""
    values = {name: row[name] for name in columns}
    return "id" in row and any(
        not any(differences(values, each, "")) for each in rows if each["id"] == row["id"]
    )


# Where responses may differ from the recorded ones, as patterns of the paths that ``differences`` yields.
CHANGED = (
    r"^tokens/.*\.last_used_at_s$",  # by these very requests
    r"^chains/nf-types/.*\.(profile|service|provenance)\b",  # built-in types follow the running version
    r"^chains/nf-types/.*\.(can_run|is_for_tests)$",  # likewise
    r"^chains/nf-types/.*\.(parameters|form_schema)\..*\.(default|required|description|x-[a-z]+)$",  # likewise
    r"^config/changes/\.results\[\]\.state$",  # follows the desired states, which are recomputed
    r"^audit/\.results\[\]\.subject$",  # a webhook's URL loses its path
    r"^(alarms|jobs|chains/nf-types)/\.results\[\]\.(title|description)$",  # display texts, which are not stored
    r"^chains/nf-types/.*\.parameters\.properties\..*\.(title|description)$",  # likewise
    r"/timeline/.*\.(findings\[\]\.url|marks\[\]\.text)$",  # likewise
    r"^chains/plans/.*\.overlaps\[\]$",  # likewise
    r"^wan/links/.*\.internet\.message$",  # likewise
    r"/desired-states/.*\.(revision|apply_state|reason|since)$",  # recomputed, and no agent runs here
)
# Routes and fields of earlier releases that are gone; their data is checked under today's names, and in the tables.
MOVED_ROUTES = {
    "notices/silences": "notifications/maintenance-windows",
    "notices/": "notifications/",
    "mptcp/verdicts": "mptcp/block-rules",
    "wan/drills": "wan/failover-tests",
}
REMOVED_ROUTES = ("chains/alarms/", "mptcp/alarms/")
REMOVED_FIELDS = {
    "acknowledged_at_s", "acknowledged_by", "alarms", "applied_at", "applied_error", "applied_ok", "applied_revision",
    "at_work", "automatic", "coverage_ab", "coverage_ba", "fallback_words", "heals_itself", "is_converged", "is_drill",
    "lasts", "only_untaken", "refuses", "says", "sentence", "taken_at_s", "taken_by", "told", "told_at_s", "verdicts",
    "what", "word", "words", "worked_at_s", "worked_by", "witness", "replies_meet", "refused", "asked",
}  # fmt: skip


def changed_responses(installation, monkeypatch):
    """Repeat the recorded requests with the recorded API token, at the recorded time."""
    recorded = installation.recorded
    monkeypatch.setattr(timezone, "now", lambda: datetime.fromtimestamp(recorded["at_s"], UTC))
    client = Client(
        headers={"host": "localhost", "authorization": f"Bearer {recorded['secrets']['api_token']}"}
    )
    found = []
    for path, old in recorded["responses"].items():
        if path.startswith(REMOVED_ROUTES):
            continue
        moved = next((path.replace(*each) for each in MOVED_ROUTES.items() if each[0] in path), path)
        response = client.get(f"/api/v1/{moved}")
        assert response.status_code == 200, (path, response.content)
        new = response.json()
        if path == "chains/nf-types/":  # later versions ship more types
            known = {row["slug"] for row in old["results"]}
            new["results"] = [row for row in new["results"] if row["slug"] in known]
        found += differences(old, new, path)
    return [
        (path, old, new)
        for path, old, new in found
        if new != "secret"
        and not any(re.search(pattern, path) for pattern in CHANGED)
        and not (new == "<missing>" and path.rpartition(".")[2] in REMOVED_FIELDS)
    ]


def assert_secrets_open(installation):
    secrets = installation.recorded["secrets"]
    assert User.objects.get(username="olga").check_password(secrets["password"])
    assert unseal(Subscription.objects.get().secret_sealed) == secrets["webhook_secret"]
    vpn = definition_of(Chain.objects.get(name="stored-vpn"))["nfs"][0]
    assert vpn["params"]["key"] == secrets["vpn_key"]
    if "cluster_password" in secrets:
        assert secrets["cluster_password"] in unseal(Cluster.objects.get(name="control").secrets_sealed)
        assert Recipient.objects.get().address == secrets["recipient_address"]
    if "bgp_password" in secrets:
        assert BgpNeighbour.objects.get().password == secrets["bgp_password"]
        assert Source.objects.get().token == secrets["netbox_token"]
        assert "PRIVATE KEY" in ClusterDeployment.objects.get(cluster__name="shared").secrets["ca_key"]
    stored = json.dumps(installation.tables())
    assert [name for name, secret in secrets.items() if secret in stored] == [], "stored in plain text"


@every_release
def test_every_row_keeps_its_values(release, upgrade):
    installation = upgrade(release)
    for table in ("chains_deployment", "mptcp_verdict", "wan_failoverevent", "inventory_desiredstate"):
        assert installation.before[table], "the recording has rows in every app"
    assert [table for table in FILLED.get(release, ()) if not installation.before[table]] == []
    assert lost_rows(installation.before, installation.tables(), REWRITTEN[release]) == {}


@every_release
def test_rest_returns_what_the_release_returned(release, upgraded, monkeypatch):
    assert changed_responses(upgraded, monkeypatch) == []


@every_release
def test_secrets_open_with_the_stored_keys(upgraded):
    assert keys_ensure(upgraded.paths) == json.loads(upgraded.paths.secrets.read_text())
    assert_secrets_open(upgraded)


@every_release
@pytest.mark.long(unless=["a82d4e8", "9164936d"])
def test_the_exported_configuration_has_no_secret_and_applies_without_changes(release, upgrade, upgraded):
    document = config_export()
    (subscription,) = upgrade(release).before["mptcp_subscription"]
    name = subscription.get("name", "webhook-1")  # the upgrade names those that had no name
    assert [each["name"] for each in document["mptcp.subscriptions"]] == [name]
    text = json.dumps(document)
    assert [name for name, secret in upgraded.recorded["secrets"].items() if secret in text] == []
    assert config_apply(document, actor="ci", prune=True).changes == []


@every_release
def test_the_state_directory_still_fits(upgraded):
    version = (upgraded.paths.postgres_data / "PG_VERSION").read_text()
    assert int(version) == binaries_major(binaries_find({})), (
        "the bundled PostgreSQL must open the old data files"
    )
    capture = Capture.objects.get()
    with capture_open(capture) as file:
        assert hashlib.sha256(file.read()).hexdigest() == capture.sha256
    for name in ("gw-a", "gw-b"):
        folder = upgraded.paths.agents / name
        assert device_identify((folder / "token").read_text().strip()).identity.device == name
        (stored,) = parse_gateway_spec(DesiredStore(folder / "desired.json").load()["wan.gateway"].spec)
        (current,) = parse_gateway_spec(DesiredState.objects.get(device__name=name, role="wan.gateway").spec)
        assert (stored.spec.links, stored.spec.probe_key) == (current.spec.links, current.spec.probe_key)


@every_release
@pytest.mark.long(unless=["9164936d"])
def test_pages_show_the_stored_objects(upgraded):
    client = Client()
    client.force_login(User.objects.get(username="olga"))
    rows = upgraded.tables()
    pages = ["/", "/alarms/", "/audit/", "/jobs/", "/chains/placement/"]
    for pattern, table in (
        ("/devices/{id}/", "inventory_device"),
        ("/chains/{name}/", "chains_chain"),
        ("/chains/plans/{id}/", "chains_plan"),
        ("/mptcp/connections/{id}/", "mptcp_connection"),
        ("/mptcp/captures/{id}/", "mptcp_capture"),
        ("/automation/rules/{id}/", "automation_rule"),
        *((f"/sites/{{id}}/{tab}", "inventory_site") for tab in ("", "wan/", "lan/", "traffic/", "history/")),
        ("/wan/pairs/{name}/", "wan_sitepair"),
        ("/slices/{name}/", "slices_slice"),
        ("/config/changes/{id}/", "config_changeset"),
        ("/wan/lan-hosts/{id}/", "wan_lanhost"),
    ):
        pages += [pattern.format(**row) for row in rows[table]]
    assert {page: client.get(page, follow=True).status_code for page in pages} == dict.fromkeys(pages, 200)


@every_release
def test_no_device_is_left_without_its_configuration(release, upgrade, upgraded):
    """No worker runs here: the upgrade itself must leave every state computed."""
    before = upgrade(release).before["inventory_desiredstate"]
    empty = (None, {}, {"verdicts": []})
    configured = {
        (row["device_id"], row["role"]): row["revision"] for row in before if row["spec"] not in empty
    }
    assert len(configured) > 10
    for (device_id, role), old_revision in configured.items():
        held_roles_note(device_id, [role])
        sent = {name: (revision, spec) for name, revision, spec in desired_frames([(device_id, {})])[0]}
        assert role in sent, (device_id, role)
        assert sent[role][1], f"{role} is withdrawn from device {device_id}"
        assert sent[role][0] >= old_revision
    assert not DesiredState.objects.exclude(problem__in=("", HELD)).exists()
    assert not any(device_reconcile(pk) for pk in Device.objects.values_list("pk", flat=True))


@first_release
def test_settings_that_only_desired_states_held_are_kept(upgraded):
    sensors = {row.device.name: row.interface for row in Sensor.objects.all()}
    assert sensors == {"gw-a": "lan0", "lyon-gw": ""}, "a stopped sensor stays stopped"
    collector = DesiredState.objects.get(device__name="lyon-gw", role="mptcp.collector").spec
    assert collector["sflow_port"] == 6344
    assert [exporter["address"] for exporter in collector["exporters"]] == ["192.0.2.1", "192.0.2.2"]
    live = Deployment.objects.get(is_active=True)
    (path,) = DesiredState.objects.get(role="chains.classifier").spec["rules"]
    assert path["path"] == live.chain.path


@first_release
def test_migrated_alarms_close_like_new_ones(upgraded, monkeypatch, settings):
    settings.LAB_ENABLED = True  # the chain's vpn runs only there

    def kinds():
        alarms_sweep()
        return sorted(alarm.kind for alarm in open_alarms())

    now = timezone.now()
    lasting = ["chains.slo_missed", "chains.undeclared_write"]
    expiring = [
        "chains.drift",
        "mptcp.false_merge_suspected",
        "mptcp.join_flood",
        "mptcp.join_flood",
        "mptcp.key_change",
    ]
    assert alarms_retain(keep=timedelta(days=36500)) == 0
    assert kinds() == sorted(lasting + expiring)
    monkeypatch.setattr(timezone, "now", lambda: now + timedelta(days=1))
    assert kinds() == lasting
    chain = Chain.objects.get(name="stored-vpn")
    definition = definition_of(chain)
    definition["nfs"] = [nf for nf in definition["nfs"] if nf["name"] != "monitor"]
    deployed(chain_update(name=chain.name, definition=definition, actor=None))
    assert kinds() == ["chains.slo_missed"], "the network function that made the write is gone"


@first_release
@pytest.mark.parametrize("backup", WITH_BACKUPS)
@pytest.mark.long(unless=["8486d07"])
def test_a_backup_replaces_another_portal(backup, upgraded, upgrade, monkeypatch):
    """The other portal has today's tables, other rows and other keys."""
    other_keys = keys_ensure(upgraded.paths)
    upgraded.run("manage.py", "restore", HERE / f"{backup}-backup.tar.gz", "--replace")
    upgraded.prepare()
    assert keys_ensure(upgraded.paths) != other_keys
    original = upgrade(backup)
    left_out = {"wan_linksample", "wan_trafficbin", "wan_toolrun", "servers_server"}  # not part of a backup
    backed_up = {table: rows for table, rows in original.before.items() if table not in left_out}
    assert lost_rows(backed_up, upgraded.tables(), REWRITTEN[backup]) == {}
    responses = dict(original.recorded["responses"])
    responses.pop("wan/tool-runs/", None)
    upgraded.recorded = original.recorded | {"responses": responses}
    with upgraded.opened():  # again, with the restored keys
        assert_secrets_open(upgraded)
        assert changed_responses(upgraded, monkeypatch) == []
