"""A provider that takes three sites down is one mail that names the three."""

from datetime import timedelta

import pytest
from django.utils import timezone

from apps.wan.models import LinkState, WanLink
from apps.wan.tasks import reconcile
from nfvportal.portal.alarms.tasks import sweep
from nfvportal.portal.inventory.models import Link
from nfvportal.portal.notices.models import Notice, Recipient
from nfvportal.portal.notices.services import notice_send
from nfvportal.portal.notices.tasks import sweep as notices_sweep
from tests.support.receivers import Mailbox, text_of
from tests.support.receivers import mailbox as mailbox
from tests.unit.wan.branches import branches_make, headquarters_make

pytestmark = pytest.mark.django_db


@pytest.mark.slow
def test_provider_that_takes_three_sites_down_is_one_mail(
    mailbox: Mailbox, monkeypatch: pytest.MonkeyPatch
) -> None:
    branches_make(range(1, 6), headquarters_make())
    Link.objects.update(provider="Other")
    Link.objects.filter(name__regex="^b[1-3]-").update(provider="Telco")
    Recipient.objects.create(name="noc", address=mailbox.address, service="E-Mail")
    now = timezone.now()
    for row in WanLink.objects.select_related("pair", "link"):
        state = "down" if row.link.provider == "Telco" else "up"
        for device in (row.pair.gateway_a_id, row.pair.gateway_b_id):
            LinkState.objects.create(wan_link=row, device_id=device, state=state, since=now)
    for second in range(0, 300, 5):
        monkeypatch.setattr(timezone, "now", lambda second=second: now + timedelta(seconds=second))
        if second % 10 == 0:
            reconcile()
        sweep()
        notices_sweep()
        for notice in Notice.objects.filter(sent_at=None):
            assert notice_send(notice.pk)
    [mail] = mailbox.mails
    assert mail["Subject"] == "Critical: Provider Telco: b1, b2 and b3 lost all links"
    assert "Not acknowledged." in text_of(mail)
    assert "/alarms/" in text_of(mail)
