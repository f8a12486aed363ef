"""Secret references."""

import pytest

from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.render import outcome_text
from nfvportal.portal.notices.models import Recipient
from tests.unit.nfvportal.config.documents import MAIL, PASSWORD, apply, errors, exported

pytestmark = pytest.mark.django_db


@pytest.fixture
def noc():
    return Recipient.objects.create(name="noc", address=MAIL, service="E-Mail", address_shown="mailtos://noc")


def test_changed_secret_is_stored_and_shown_nowhere(noc, monkeypatch):
    monkeypatch.setenv("NOC", MAIL.replace("example.net", "example.org"))
    outcome = apply("recipients: [{name: noc, address: {env: NOC}}]", reads_host=True)
    assert "example.org" in Recipient.objects.get().address
    assert outcome_text(outcome) == "~ recipients noc\n    address: (secret) -> (new secret)\n"
    assert PASSWORD not in str([outcome.data(), exported(), list(AuditEntry.objects.values())])


def test_exported_reference_keeps_the_stored_secret_but_cannot_create_one(noc):
    text = exported()
    assert "env: SECRET_RECIPIENTS__NOC__ADDRESS" in text
    outcome = apply(text.replace("delay_s: 30", "delay_s: 5"), reads_host=True)
    assert [change.after for change in outcome.changes] == [{"delay_s": 5}]
    assert "SECRET_RECIPIENTS__NOC__ADDRESS; the stored secrets are kept" in outcome.warnings[0]
    assert Recipient.objects.get().address == MAIL
    noc.delete()
    assert errors(text, reads_host=True)[0].endswith("variable SECRET_RECIPIENTS__NOC__ADDRESS is not set")


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        (f"'{MAIL}'", "is a secret and must be a reference"),
        ("{env: MISSPELT}", "the environment variable MISSPELT is not set"),
        ("{file: missing}", "the secret file missing cannot be read"),
        ("{env: A, file: b}", "must be a reference"),
        ("{env: BAD}", "is neither an Apprise URL nor a webhook URL"),
    ],
)
def test_bad_secrets_are_rejected_without_being_quoted(noc, address, expected):
    text = f"recipients: [{{name: noc, address: {address}}}]\nsecrets: {{BAD: 'nothing://a:{PASSWORD}@b'}}"
    (line,) = errors(text, reads_host=True)
    assert expected in line
    assert PASSWORD not in line
