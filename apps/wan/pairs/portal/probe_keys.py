"""The keys that authenticate the probes of site pairs. The portal generates them, and never shows them."""

import logging
import secrets

from apps.wan.pairs.portal.models import SitePair
from nfvportal.common.probe_codec import KEY_BYTES
from nfvportal.portal.accounts.sealing import can_unseal, seal

logger = logging.getLogger(__name__)


def new_probe_key() -> str:
    """Return a random key, encrypted for the database."""
    return seal(secrets.token_hex(KEY_BYTES))


def lost_probe_keys_replace() -> None:
    """Replace the keys that ``FIELD_KEYS`` no longer decrypts. Runs at start, before the specs are computed."""
    stored = SitePair.objects.values_list("pk", "probe_key_sealed")
    lost = [SitePair(pk=pk, probe_key_sealed=new_probe_key()) for pk, key in stored if not can_unseal(key)]
    if lost:
        SitePair.objects.bulk_update(lost, ["probe_key_sealed"], batch_size=1000)
        logger.warning("replaced %d probe keys that no key in FIELD_KEYS decrypts", len(lost))
