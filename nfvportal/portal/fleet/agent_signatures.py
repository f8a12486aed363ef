"""The keys that enrolment pins on devices, and the signature of the portal's agent. Private keys never come here."""

from django.conf import settings
from django.db import transaction

from nfvportal.agent.signatures import keys_in, signature_check
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.fleet.agent_archive import agent_archive, agent_sha256
from nfvportal.portal.inventory.models import AgentSignature


def signing_keys() -> list[str]:
    """Return the keys to pin; raises ``InvalidInputError`` if the setting has text but no key."""
    text = settings.AGENT_SIGNING_KEYS
    return keys_in("AGENT_SIGNING_KEYS", text) if text else []


def current_signature() -> str:
    """Return the signature of this portal's agent; empty if there is none."""
    return AgentSignature.objects.filter(sha256=agent_sha256()).values_list("text", flat=True).first() or ""


@transaction.atomic
def signature_store(text: str) -> None:
    """Store the signature of this portal's agent, in place of an earlier one. Raises like ``signature_check``."""
    keys = keys_in("AGENT_SIGNING_KEYS", settings.AGENT_SIGNING_KEYS)
    signature_check(agent_archive(), text.encode(), keys)
    AgentSignature.objects.update_or_create(sha256=agent_sha256(), defaults={"text": text})
    audit_record(actor=None, action="inventory.agent_sign", subject=agent_sha256(), before=None, after=None)
