"""People are told once of each cause, as they wish, and nothing is lost on the way."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from django.contrib.auth.models import User

from apps.chains.models import Chain
from apps.cluster.models import Cluster
from nfvportal.plugins import AlarmKind
from nfvportal.portal.alarms import services as alarms
from nfvportal.portal.alarms.incidents import incidents_sweep
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm, Incident
from nfvportal.portal.inventory.models import Device, Interface, Site
from nfvportal.portal.notices.decisions import notices_write
from nfvportal.portal.notices.models import Notice, Recipient, Silence
from nfvportal.portal.notices.words import names_line
from tests.support.examples import examples

pytestmark = [pytest.mark.django_db(transaction=True), pytest.mark.slow]
START = datetime(2026, 5, 4, 3, 0, tzinfo=UTC)
ULM_AGAIN = ("opened", "ulm lost every line (provider Telco)")


class Night:
    """The portal's clock, its sweeps, and what they make people hear."""

    def __init__(self) -> None:
        self.at = START

    def pass_(self, seconds: float, every_s: float = 5) -> None:
        """Let time pass with its sweeps; every message is taken at once."""
        end = self.at + timedelta(seconds=seconds)
        while self.at < end:
            self.at = min(end, self.at + timedelta(seconds=every_s))
            alarms.alarms_sweep()
            incidents_sweep()
            notices_write()
            Notice.objects.filter(sent_at=None).update(sent_at=self.at, retry_at=None)

    def told(self, name: str = "noc") -> list[tuple[str, str]]:
        """Return what somebody was told."""
        rows = Notice.objects.filter(recipient__name=name).order_by("id")
        return list(rows.values_list("what", "title"))


@pytest.fixture(autouse=True)
def night(monkeypatch: pytest.MonkeyPatch) -> Night:
    kinds = {
        "test.down": AlarmKind("A line is down", "warning", 30, 60, "/", impact="lost a line"),
        "test.cut": AlarmKind("It is cut off", "critical", 3, 30, "/", impact="lost every line"),
        "test.odd": AlarmKind("Something is odd", "warning", 0, 0, "/"),
    }
    for name, kind in kinds.items():
        monkeypatch.setitem(KINDS, name, kind)
    night = Night()
    monkeypatch.setattr(alarms.timezone, "now", lambda: night.at)
    return night


def recipient_make(name: str = "noc", **fields: Any) -> Recipient:
    return Recipient.objects.create(name=name, address="mailto://127.0.0.1:9", **fields)


def report(site: str, kind: str = "test.cut", *causes: str) -> None:
    row, _ = Site.objects.get_or_create(name=site)
    alarms.alarm_report(
        kind=kind,
        key=f"thing:{row.pk}",
        subject=f"line of {site}",
        words="Ask.",
        causes=causes,
        site_id=row.pk,
    )


def clear(site: str, kind: str = "test.cut") -> None:
    alarms.alarm_clear(kind=kind, key=f"thing:{Site.objects.get(name=site).pk}")


def test_many_flaps_are_one_message(night: Night) -> None:
    recipient_make()
    for _ in range(examples(50)):
        report("ulm", "test.down")
        night.pass_(40, every_s=10)
        clear("ulm", "test.down")
        night.pass_(100, every_s=20)
    assert night.told() == [("opened", "ulm lost a line")]
    night.pass_(3600, every_s=60)
    assert night.told() == [("opened", "ulm lost a line"), ("over", "ulm lost a line")]
    assert Incident.objects.get().closed_at is not None


def test_a_second_outage_is_news_while_something_else_keeps_the_first_one_open(night: Night) -> None:
    recipient_make()
    recipient_make("boss", delay_s=900, only_untaken=True)
    report("ulm", "test.down", "provider Telco")
    report("ulm", "test.cut", "provider Telco")
    report("bonn", "test.cut", "provider Telco")
    night.pass_(60)
    alarms.alarm_take(alarm=Alarm.objects.get(subject="line of bonn"), user=User.objects.create_user("ann"))
    clear("ulm", "test.cut")
    clear("bonn", "test.cut")
    night.pass_(5 * 86_400, every_s=6 * 3600)
    report("ulm", "test.cut", "provider Telco")
    night.pass_(1200, every_s=30)
    first = ("opened", "Provider Telco: bonn and ulm lost every line")
    assert (night.told(), night.told("boss")) == ([first, ULM_AGAIN], [ULM_AGAIN])


def test_what_shares_a_provider_is_one_message_though_it_falls_over_minutes(night: Night) -> None:
    recipient_make(delay_s=300)
    for site in ("ulm", "bonn", "trier"):
        report(site, "test.cut", "provider Telco")
        report(site, "test.down", "provider Telco")
        night.pass_(60)
    report("kiel", "test.down", "provider Other")
    night.pass_(600, every_s=30)
    assert night.told() == [
        ("opened", "Provider Telco: bonn, trier and ulm lost every line"),
        ("opened", "kiel lost a line (provider Other)"),
    ]


def test_what_begins_within_seconds_is_one_message(night: Night) -> None:
    recipient_make()
    report("ulm", "test.down")
    night.at += timedelta(seconds=4)
    report("bonn", "test.cut")
    night.pass_(120)
    assert night.told() == [("opened", "bonn lost every line; ulm lost a line")]


def test_an_incident_that_grows_is_news_now_and_then_and_at_once_when_it_is_worse(night: Night) -> None:
    recipient_make(delay_s=0)
    report("ulm", "test.down", "provider Telco")
    night.pass_(60)
    for number in range(6):
        report(f"b{number}", "test.down", "provider Telco")
        night.pass_(20)
    assert len(night.told()) == 1
    night.pass_(200)
    assert night.told()[1:] == [("grown", "Provider Telco: b0, b1, b2, b3, b4, b5 and ulm lost a line")]
    report("ulm", "test.cut", "provider Telco")
    night.pass_(10)
    assert [what for what, _ in night.told()] == ["opened", "grown", "grown"]


def test_escalation_stops_when_somebody_takes_any_alarm_of_it(night: Night) -> None:
    recipient_make()
    recipient_make("boss", delay_s=900, only_untaken=True)
    report("ulm")
    report("bonn")
    night.pass_(600, every_s=30)
    assert (len(night.told()), night.told("boss")) == (1, [])
    ann, alarm = User.objects.create_user("ann"), Alarm.objects.earliest("id")
    alarms.alarm_take(alarm=alarm, user=ann)
    night.pass_(600, every_s=30)
    assert night.told("boss") == []
    alarms.alarm_release(alarm=alarm, user=ann)
    night.pass_(10)
    assert night.told("boss") == [("opened", "bonn and ulm lost every line")]


def test_a_critical_alarm_needs_its_own_acknowledgement(night: Night) -> None:
    recipient_make()
    recipient_make("boss", delay_s=300, only_untaken=True)
    report("ulm", "test.down")
    night.pass_(90)
    alarms.alarm_take(alarm=Alarm.objects.get(), user=User.objects.create_user("ann"))
    night.pass_(300, every_s=20)
    report("ulm", "test.cut")
    night.pass_(200, every_s=20)
    assert "Not acknowledged" in Notice.objects.get(what="grown").text
    assert night.told("boss") == []
    night.pass_(200, every_s=20)
    assert (night.told("boss"), Incident.objects.count()) == ([("opened", "ulm lost every line")], 1)


@pytest.mark.parametrize("thing", ["cluster", "chain", "device"])
def test_the_alarm_of_a_thing_follows_the_window_and_the_filter_of_its_site(night: Night, thing: str) -> None:
    ulm, bonn = (Site.objects.create(name=name) for name in ("ulm", "bonn"))
    device = Device.objects.create(name="box", site=ulm)
    Interface.objects.create(device=device, name="eth0", addresses=["10.0.0.7/24"])
    rows = {
        "cluster": Cluster.objects.create(name="control", endpoints=["http://10.0.0.7:2379"]),
        "chain": Chain.objects.create(name="edge", definition={"attachment": "box"}),
        "device": device,
    }
    for site in (ulm, bonn):
        recipient_make(site.name).sites.set([site])
    Silence.objects.create(reason="Work", site=ulm, starts_at=START, ends_at=START + timedelta(minutes=5))
    recipient_make()
    device_id = device.pk if thing == "device" else None
    key = f"{thing}:{rows[thing].pk}/part"
    alarms.alarm_report(kind="test.odd", key=key, subject="it", words="Look.", device_id=device_id)
    night.pass_(240, every_s=60)
    assert night.told() == []
    night.pass_(120, every_s=60)
    assert [len(night.told(name)) for name in ("noc", "ulm", "bonn")] == [1, 1, 0]


def test_escalation_comes_for_an_outage_that_goes_on_and_off(night: Night) -> None:
    recipient_make("boss", delay_s=2400, only_untaken=True)
    for _ in range(3):
        report("ulm")
        night.pass_(600, every_s=30)
        assert night.told("boss") == []
        clear("ulm")
        night.pass_(300, every_s=30)
    report("ulm")
    night.pass_(30)
    assert night.told("boss") == [("opened", "ulm lost every line")]


def test_each_hears_what_it_wants(night: Night) -> None:
    recipient_make()
    recipient_make("ulm").sites.set([Site.objects.create(name="ulm")])
    recipient_make("critical", severity="critical")
    recipient_make("wan", kinds=["wan"])
    recipient_make("off", is_active=False)
    report("ulm", "test.down")
    report("bonn", "test.cut")
    alarms.alarm_report(kind="test.odd", key="thing:0", subject="a cluster", words="Look.")
    night.pass_(120)
    assert night.told() == [("opened", "bonn lost every line; ulm lost a line; Something is odd: a cluster")]
    assert night.told("ulm") == [("opened", "ulm lost a line")]
    assert night.told("critical") == [("opened", "bonn lost every line")]
    assert night.told("wan") == night.told("off") == []


def test_maintenance_is_silent_and_what_is_left_after_it_is_told(night: Night) -> None:
    recipient_make()
    ulm = Site.objects.create(name="ulm")
    hour = timedelta(hours=1)
    Silence.objects.create(reason="new router", site=ulm, starts_at=START, ends_at=START + hour)
    Silence.objects.create(reason="past", starts_at=START - hour, ends_at=START)
    report("ulm")
    report("bonn")
    night.pass_(1800, every_s=120)
    assert night.told() == [("opened", "bonn lost every line")]
    clear("bonn")
    night.pass_(1740, every_s=120)
    night.pass_(120, every_s=30)
    assert night.told()[1:] == [("grown", "ulm lost every line")]


def test_long_lists_stay_readable() -> None:
    assert names_line([f"b{number}" for number in range(10, 210)]) == (
        "b10, b11, b12, b13, b14, b15, b16, b17 and 192 more"
    )
