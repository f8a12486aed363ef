"""A stored row that cannot be used is skipped with an alarm, and everything else still reaches its recipients."""

import zoneinfo
from datetime import timedelta

import pytest
from cryptography.fernet import Fernet
from django.utils import timezone

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms import tasks as alarm_tasks
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.automation import tasks as automation_tasks
from nfvportal.portal.automation.models import Match, Rule
from nfvportal.portal.config.netbox.imports import source_read
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices import services, tasks
from nfvportal.portal.notices.decisions import notices_write
from nfvportal.portal.notices.models import Notice, Recipient, Silence
from tests.support.automation import deliver, publish, rule_make
from tests.support.form_pages import FormPage
from tests.support.receivers import listener as listener

pytestmark = pytest.mark.django_db
OFFLINE = "inventory.device_offline"
SECRET = "a secret of some length"


@pytest.fixture
def admin(client, admin_user):
    client.force_login(admin_user)
    return client


@pytest.fixture
def without_system_zones():
    """Debian 13 lacks only the old names, so this is the harder case."""
    zoneinfo.reset_tzpath(())
    zoneinfo.ZoneInfo.clear_cache()
    yield
    zoneinfo.reset_tzpath()
    zoneinfo.ZoneInfo.clear_cache()


def recipient_make(name="noc", address="https://hooks.example/", **fields):
    fields = {"service": services.WEBHOOK, "secret": SECRET, "delay_s": 0, **fields}
    return Recipient.objects.create(name=name, address=address, **fields)


def window(**fields):
    start = timezone.now() - timedelta(days=3, minutes=90)
    times = {"starts_at": start, "ends_at": start + timedelta(hours=3), "repeats": "daily"}
    return Silence(reason="Patching", **{**times, **fields})


def outage(device=1):
    alarm_report(kind=OFFLINE, key=f"device:{device}", subject="gw", words="It is offline.")
    alarm_tasks.sweep()


def told():
    notices_write()
    return sorted(Notice.objects.values_list("recipient__name", flat=True))


def alarms(kind):
    return list(Alarm.objects.filter(kind=kind, lasts=True).values_list("words", flat=True))


def lose_key(settings):
    old, settings.FIELD_KEYS = settings.FIELD_KEYS, [Fernet.generate_key().decode()]
    return old


@pytest.mark.parametrize("zone", ["Asia/Calcutta", "US/Eastern", "Europe/Kiev", "Asia/Saigon"])
def test_old_names_of_time_zones_need_no_system_package(without_system_zones, admin_user, zone):
    services.silence_save(window(time_zone=zone), {}, admin_user)
    recipient_make()
    outage()
    tasks.check()
    assert (told(), alarms("notices.window_ignored")) == ([], [])


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"time_zone": "Mars/Olympus"}, "does not know the time zone Mars/Olympus"),
        ({"time_zone": "../passwd"}, "does not know the time zone"),
        ({"time_zone": "Europe"}, "does not know the time zone"),
        ({"repeats": "yearly"}, "cannot repeat yearly"),
        ({"kinds": 7}, "not a list of names"),
    ],
)
@pytest.mark.long(unless=["fields0"])
def test_a_bad_window_is_ignored_with_an_alarm(admin, fields, cause):
    (bad := window(**fields)).save()
    recipient_make()
    outage()
    assert told() == ["noc"]
    tasks.check()
    assert cause in alarms("notices.window_ignored")[0]
    assert cause in admin.get("/alarms/silences/").text
    site = Site.objects.create(name="ulm")
    for page in (
        "/",
        "/alarms/",
        f"/sites/{site.pk}/history/",
        "/wan/report/",
        "/api/v1/notifications/maintenance-windows/",
    ):
        assert admin.get(page, follow=True).status_code == 200, page
    bad.delete()
    tasks.check()
    assert not alarms("notices.window_ignored")


def test_a_recipient_whose_key_is_lost_stops_no_other_and_can_be_repaired(admin, settings, listener):
    lost = recipient_make("lost")
    lose_key(settings)
    recipient_make(address=listener.url)
    outage()
    assert told() == ["lost", "noc"]
    assert [services.notice_send(row.pk) for row in Notice.objects.order_by("recipient__name")] == [
        False,
        True,
    ]
    tasks.check()
    assert "its address cannot be decrypted" in alarms("notices.recipient_unusable")[0]

    assert admin.get("/config/objects/recipients/").status_code == 200
    FormPage(admin, f"/config/objects/recipients/{lost.pk}/").save(address=listener.url, secret=SECRET)
    Notice.objects.filter(recipient=lost).update(retry_at=timezone.now())
    assert services.notice_send(Notice.objects.get(recipient=lost).pk)
    tasks.check()
    assert not alarms("notices.recipient_unusable")


def test_a_secret_survives_a_save_while_its_key_is_missing(settings):
    recipient_make()
    keys = lose_key(settings)
    Recipient.objects.get().save()
    settings.FIELD_KEYS = keys
    assert Recipient.objects.get().secret == SECRET


def test_a_recipient_that_cannot_be_evaluated_stops_no_other():
    recipient_make("bad", kinds=7)
    recipient_make()
    outage()
    assert told() == ["noc"]
    assert "bad, incident" in alarms("jobs.rows_failed")[0]
    Recipient.objects.all().delete()
    notices_write()
    assert not alarms("jobs.rows_failed")


def test_an_error_in_sending_counts_as_a_failed_delivery():
    recipient_make(service="E-Mail")
    outage()
    told()
    Notice.objects.update(severity="unheard of")
    assert not services.notice_send(Notice.objects.get().pk)
    assert "internal error (KeyError)" in alarms(services.UNREACHABLE)[0]


def test_a_source_whose_key_is_lost_says_so_and_can_be_opened(admin, settings):
    source = Source.objects.create(name="main", url="http://127.0.0.1:9", token="0" * 40)
    lose_key(settings)
    with pytest.raises(InvalidInputError, match="token: cannot be decrypted"):
        source_read(Source.objects.get(), lambda *_: None)
    assert admin.get(f"/config/netbox/{source.pk}/", follow=True).status_code == 200


@pytest.mark.parametrize("memory", [{"course": None}, {"course": {"ended_s": None}}, ["odd"]])
def test_an_alarm_with_an_unreadable_past_still_opens_beside_the_others(memory):
    for number in (1, 2):
        alarm_report(kind="health.backlog", key=f"portal:{number}", subject="Portal", words="It is behind.")
    past = timezone.now() - timedelta(minutes=5)
    Alarm.objects.filter(key="portal:1").update(memory=memory, began_at=past)
    Alarm.objects.update(due_at=past)
    assert alarm_tasks.sweep() == 2
    assert Alarm.objects.get(key="portal:1").is_open


@pytest.mark.parametrize("fields", [{"conditions": [{"field": "subject"}]}, {"group_by": 7}])
def test_a_bad_rule_is_skipped_with_an_alarm(fields):
    Rule.objects.filter(pk=rule_make(name="a bad one").pk).update(**fields)
    rule_make()
    publish()
    assert deliver() == ["succeeded"]
    assert Alarm.objects.get(kind="automation.rule_failed", lasts=True).subject == "a bad one"


def test_a_bad_rule_does_not_end_the_check_of_the_others():
    Rule.objects.filter(pk=rule_make(name="a bad one").pk).update(conditions=7)
    Rule.objects.filter(pk=rule_make().pk).update(arguments={"reason": "{nothing}"})
    automation_tasks.check_rules()
    assert alarms("automation.unknown_placeholder")
    assert "a bad one" in alarms("jobs.rows_failed")[0]


def test_a_bad_undo_stops_no_rule():
    rule_make(undo_event="inventory.device_online")
    publish()
    deliver()
    Match.objects.update(group=7)
    rule_make(name="second", event="inventory.device_online", arguments={"reason": "back"})
    publish(type="inventory.device_online")
    assert deliver() == ["succeeded", "succeeded"]
    assert alarms("automation.undo_failed")


def test_a_faulty_subscription_loses_no_event(monkeypatch):
    monkeypatch.setitem(registry().subscriptions, "dns.follow", "builtins:int")
    assert "dns.follow" in publish().pending_tasks
