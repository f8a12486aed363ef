"""Every kind of alarm against the maintenance window and the filter of a site."""

import ast
from datetime import timedelta
from pathlib import Path

import pytest
from django.conf import settings
from django.utils import timezone

from apps.chains.models import Chain
from apps.cluster.models import Cluster
from nfvportal.portal.alarms.incidents import incidents_sweep
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.services import alarm_report, alarms_sweep
from nfvportal.portal.config.section import section_named
from nfvportal.portal.inventory.models import Device, Interface, Site
from nfvportal.portal.notices.decisions import notices_write
from nfvportal.portal.notices.models import Notice, Recipient, Silence
from tests.unit.nfvportal.plugins.filled_apps import discarded

ROOT = Path(settings.BASE_DIR)
RAISED = [name for name, kind in KINDS.items() if kind.is_raised]
# The modules whose alarms name neither a site nor a device, and what they are about instead.
WITHOUT_SITE = {
    "apps/chains/services/alarms.py": "a chain, whose key finds the sites",
    "apps/chains/services/detections.py": "a chain",
    "apps/chains/services/failover.py": "a chain",
    "apps/chains/services/setting_alarms.py": "a chain",
    "apps/cluster/services/readings.py": "a cluster, whose key finds the sites",
    "apps/chains/services/rule_set_job.py": "a download of the portal",
    "nfvportal/portal/lists/updates.py": "a download of the portal",
    "nfvportal/portal/automation/placeholder_alarms.py": "a rule",
    "nfvportal/portal/automation/runner.py": "a rule",
    "nfvportal/portal/automation/undoing.py": "a rule",
    "nfvportal/portal/config/netbox/schedule.py": "the portal",
    "nfvportal/portal/fleet/portal_alarms.py": "the portal",
    "nfvportal/portal/jobs/each.py": "the portal",
    "nfvportal/portal/notices/checks.py": "a recipient",
    "nfvportal/portal/notices/log_export.py": "the portal",
    "nfvportal/portal/notices/services.py": "a recipient",
    "nfvportal/server/automatic_backups.py": "the portal",
}


def test_every_report_names_a_site_or_is_known_to_have_none():
    found = set()
    for path in (*ROOT.glob("apps/**/*.py"), *ROOT.glob("nfvportal/**/*.py")):
        if "alarm_report(" not in (text := path.read_text()) and "AlarmReport(" not in text:
            continue
        for call in (node for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Call)):
            is_passed_on = len(call.args) > 4 or any(isinstance(each, ast.Starred) for each in call.args)
            is_report = getattr(call.func, "id", "") in ("alarm_report", "AlarmReport") and not is_passed_on
            if is_report and not {each.arg for each in call.keywords} & {"site_id", "device_id"}:
                found.add(str(path.relative_to(ROOT)))
    assert found == set(WITHOUT_SITE)


@pytest.mark.slow
def test_every_kind_follows_the_window_and_the_filter_of_its_site(db, monkeypatch, subtests):
    ulm, bonn = (Site.objects.create(name=name) for name in ("ulm", "bonn"))
    device = Device.objects.create(name="box", site=ulm)
    Interface.objects.create(device=device, name="eth0", addresses=["10.0.0.7/24"])
    things = {
        "cluster": f"cluster:{Cluster.objects.create(name='c', endpoints=['http://10.0.0.7:2379']).pk}",
        "chains": f"chain:{Chain.objects.create(name='edge', definition={'attachment': 'box'}).pk}",
    }
    for site in (ulm, bonn):
        Recipient.objects.create(name=site.name, address="mailto://127.0.0.1:9").sites.set([site])
    clock = [start := timezone.now()]
    monkeypatch.setattr(timezone, "now", lambda: clock[0])
    Silence.objects.create(reason="Work", site=ulm, starts_at=start, ends_at=start + timedelta(days=2))

    def notified(kind, day):
        thing = things.get(kind.partition(".")[0])
        lasts_s = KINDS[kind].opens_after_s + 60
        for at_s in range(0, int(lasts_s) + 1, int(min(KINDS[kind].silence_s, lasts_s) / 2)):
            clock[0] = start + timedelta(days=day, seconds=at_s)
            place = {"key": thing or f"device:{device.pk}", "device_id": None if thing else device.pk}
            alarm_report(kind=kind, subject="it", words="Look.", **place)
            alarms_sweep()
            incidents_sweep()
            notices_write()
        return set(Notice.objects.values_list("recipient__name", flat=True))

    for kind in RAISED:
        with subtests.test(kind), discarded():
            assert notified(kind, 0) == set()
            assert notified(kind, 3) == {"ulm"}


def test_the_recipient_form_offers_the_kinds_that_are_raised(db):
    offered = {name for name, _ in section_named("recipients", None).form_fields({})["kinds"].choices}
    assert {name for name in offered if "." in name} == set(RAISED)
    assert "chains.drift" not in offered
