"""From a fault at a gateway to the alarm and the mail, with the default delays."""

import pytest

from tests.support.receivers import mailbox as mailbox
from tests.support.receivers import text_of

pytestmark = pytest.mark.slow


def subjects(mailbox):
    return [mail["Subject"] for mail in mailbox.mails]


@pytest.fixture
def company(bed, operator, mailbox):
    bed.add_company("b1", "b2")
    operator.call("notifications/recipients", name="noc", address=mailbox.address)
    bed.advance(120, step_s=60)
    return bed


@pytest.mark.long
def test_two_sites_that_go_dark_together_are_one_mail_and_one_more_at_the_end(company, operator, mailbox):
    with company.cut_off("b1"), company.cut_off("b2"):
        company.advance(160, step_s=20)
        (mail,) = mailbox.mails
    assert mail["Subject"] == "Critical: b1 and b2 lost all links"
    assert "Not acknowledged." in text_of(mail)
    assert "/alarms/" in text_of(mail)
    company.advance(1800, step_s=120)
    assert operator.alarms() == []
    assert len(mailbox.mails) == 2, subjects(mailbox)


def test_a_provider_that_fails_at_two_sites_is_one_mail_that_names_it(company, operator, mailbox):
    for link in ("b1-wan1", "b2-wan1"):
        operator.change("inventory/links", link, provider="Telco")
    with company.link_down("b1-wan1"):
        company.advance(15)
        with company.link_down("b2-wan1"):
            company.advance(180, step_s=10)
    assert subjects(mailbox) == ["Warning: Provider Telco: b1 and b2 lost a link and failed over"]


def test_a_short_failure_raises_no_alarm_and_a_lasting_one_names_its_line(company, operator, mailbox):
    with company.link_down("b1-wan1"):
        company.advance(5)
    company.advance(180, step_s=30)
    assert (operator.rows("alarms"), mailbox.mails) == ([], [])
    with company.link_down("b2-wan2"):
        company.advance(180, step_s=10)
        (alarm,) = operator.alarms()
        assert "b2-wan2" in alarm
        assert operator.states()["b2-wan2"] == "down"
    (subject,) = subjects(mailbox)
    assert "b2" in subject


def test_a_restart_of_the_portal_or_of_an_agent_raises_no_alarm(company, operator, mailbox):
    company.stop_portal()
    company.advance(600, step_s=30)
    company.start_portal()
    company.agents["b1-gw"].restart()
    company.advance(300, step_s=10)
    assert (operator.rows("alarms"), mailbox.mails) == ([], [])
    assert set(operator.states().values()) == {"up"}


@pytest.mark.long
def test_a_mail_that_the_server_rejects_is_sent_again(company, mailbox):
    mailbox.refusals = ["451 Try later"] * 2
    with company.cut_off("b1"):
        company.advance(480, step_s=20)
        assert (len(mailbox.mails), mailbox.refusals) == (1, [])


@pytest.mark.long
def test_maintenance_keeps_a_site_quiet_until_its_window_ends(company, operator, mailbox):
    window = {"starts_at": company.moment(), "ends_at": company.moment(300)}
    operator.call("notifications/maintenance-windows", reason="new router", site="b1", **window)
    with company.cut_off("b1"):
        company.advance(280, step_s=20)
        assert mailbox.mails == []
        company.advance(120, step_s=10)
        (subject,) = subjects(mailbox)
    assert "b1" in subject
