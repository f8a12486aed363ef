"""The change with which an upgrade gives stored objects safe values, shown on the titles of sites."""

import pytest

from nfvportal.plugins import SafeValues
from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import alarm_data
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.config.changes.tasks import check_unsafe_values
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.config.upgrade.selectors import undecided_alarms
from nfvportal.portal.config.upgrade.services import safe_values_apply
from nfvportal.portal.config.upgrade.values import History, SafeValue
from nfvportal.portal.inventory.models import Site
from tests.support.configuration import apply
from tests.support.form_pages import FormPage
from tests.support.people import session_client
from tests.unit.nfvportal.changes.edit_pages import revert_page

RISK = "It may cut off the shop."


def safe_title(row, stored, history):
    if row.name == "crashing":
        raise ValueError("unreadable")
    if stored["title"] == "weak" and not history.was_chosen("title"):
        title = "x" * 500 if row.name == "rejected" else "safe"
        yield SafeValue({"title": title}, risk=RISK if row.name == "risky" else "")


@pytest.fixture
def client(db, monkeypatch):
    declared = SafeValues("sites", f"{__name__}:safe_title", audit_action="inventory.site_update")
    monkeypatch.setattr(registry(), "safe_values", {"test.titles": declared})
    return session_client("admin")


def store(*names, title="weak"):
    apply({"sites": [{"name": name, "title": title} for name in names]})


def titles():
    return dict(Site.objects.values_list("name", "title"))


def test_objects_get_their_values_in_one_listed_change_whose_revert_lasts(client):
    store("one", "two")
    lines = safe_values_apply()
    change = ChangeSet.objects.get(via="upgrade")
    assert titles() == {"one": "safe", "two": "safe"}
    assert change.records.count() == 2
    assert change.get_absolute_url() in lines[0]
    assert [line.strip() for line in lines[1::2]] == ["Change site one", "Change site two"]
    assert all(line.endswith(": weak -> safe") for line in lines[2::2])

    revert_page(client, change).confirm()
    store("later")
    assert safe_values_apply() == []
    assert set(titles().values()) == {"weak"}


def test_value_that_a_user_changed_stays(client):
    store("chosen", title="safe")
    store("chosen", "default")
    Site.objects.create(name="old", title="weak")
    before, after = {"title": "safe"}, {"title": "weak"}
    audit_record(actor="ann", action="inventory.site_update", subject="old", before=before, after=after)
    safe_values_apply()
    assert titles() == {"chosen": "weak", "default": "safe", "old": "weak"}


def test_creation_is_a_choice_only_where_it_differs_from_what_was_offered(client):
    FormPage(client, "/config/objects/sites/add/").save(name="page", title="weak")
    store("file")
    page, file = (History("sites", Site.objects.get(name=name)) for name in ("page", "file"))
    assert page.was_chosen("title", preselected="safe")
    assert not page.was_chosen("title", preselected="weak")
    assert not page.was_chosen("title")
    assert not file.was_chosen("title", preselected="safe", default="weak")
    assert file.was_chosen("title", default="safe")


def test_objects_that_cannot_be_changed_get_alarms_and_stop_no_other(client):
    store("crashing", "rejected", "shop")
    lines = safe_values_apply()
    assert titles() == {"crashing": "weak", "rejected": "weak", "shop": "safe"}
    assert sorted(each.subject for each in undecided_alarms()) == ["Site crashing", "Site rejected"]
    assert "unreadable" in lines[-2]
    assert "200 characters" in lines[-1]


@pytest.fixture
def alarm_page(client):
    store("risky")
    (line,) = safe_values_apply()
    alarm = Alarm.objects.get()
    assert RISK in line
    assert alarm.is_open
    assert alarm.site_id == Site.objects.get().pk
    check_unsafe_values()
    assert undecided_alarms().exists()
    assert titles() == {"risky": "weak"}
    return FormPage(client, alarm_data(alarm)["page"])


def test_risky_value_is_applied_with_one_click_on_its_alarms_page(alarm_page):
    assert RISK in alarm_page.text
    assert titles() == {"risky": "weak"}
    assert alarm_page.confirm().status == 302
    assert titles() == {"risky": "safe"}
    assert not Alarm.objects.get().is_open
    assert alarm_page.load().status == 302


def test_only_a_user_who_may_change_the_object_keeps_its_value(alarm_page):
    assert session_client("operator").post(alarm_page.url, {"keep": ""}).status_code == 403
    assert 'name="keep"' in alarm_page.page
    assert alarm_page.send(keep="").status == 302
    assert titles() == {"risky": "weak"}
    assert not Alarm.objects.get().is_open
    assert AuditEntry.objects.first().action == "config.unsafe_value_keep"


@pytest.mark.parametrize("fix", [lambda: store("risky", title="other"), lambda: Site.objects.all().delete()])
def test_alarm_closes_when_its_object_is_fixed_elsewhere_or_deleted(alarm_page, fix):
    fix()
    check_unsafe_values()
    assert not undecided_alarms().exists()
