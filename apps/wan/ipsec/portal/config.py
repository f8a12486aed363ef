"""The configuration section of IPsec peers."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

from django import forms

from apps.wan.ipsec.portal.api import IpsecPeerSerializer
from apps.wan.ipsec.portal.models import SECRETS, IpsecPeer
from apps.wan.ipsec.portal.services import peer_delete, peer_save
from apps.wan.routing.portal.site_routes import routing_lock
from apps.wan.shared.portal.gateway_section import GatewaySection
from apps.wan.zones.engine.rules import names_in
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Data, Services
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.pages.widgets import ListField, SecretField


class IpsecPeers(GatewaySection):
    """Firewalls of other firms, and clouds, that a gateway reaches by IPsec."""

    serializer = IpsecPeerSerializer
    services = Services(peer_save, peer_delete)
    audit = "wan.ipsec_peer_{}"
    audit_subject = "{row.gateway}:{row.name}"
    key = ("gateway", "name")
    fixed = ("gateway", "name")
    secrets = SECRETS
    bound_secrets = ("key", "second_key")
    bound_to = ("address", "second_address")
    port_fields = ("uplink", "second_uplink")
    manual = "wan/ipsec.md"
    steps = (
        Step("Peer", ("gateway", "name", "address", "key", "prefixes", "local_prefixes")),
        Step(
            "Options",
            ("local_id", "remote_id", "uplink", "has_narrow_selectors", "ike_proposals", "esp_proposals"),
        ),
        Step(
            "Certificates",
            ("authentication", "certificate", "private_key", "ca_certificate"),
            "Instead of a key.",
        ),
        Step(
            "Second tunnel",
            ("second_address", "second_key", "second_remote_id", "second_uplink"),
            "Optional.",
        ),
        Step("BGP", ("remote_as", "local_as", "inside_address", "second_inside_address"), "Optional."),
    )

    def represent(self, row: IpsecPeer) -> Data:
        """Add the write-only secrets."""
        return super().represent(row) | {name: row.secret(name) for name in SECRETS}

    @contextmanager
    def batch(self, count: int) -> Iterator[None]:
        """Take the routing lock before a row is locked, as REST does."""
        routing_lock()
        yield

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return lists, and an input that keeps the lines of a private key."""
        lines = forms.Textarea({"rows": 3, "spellcheck": "false", "autocomplete": "off"})
        return {
            "prefixes": ListField(),
            "local_prefixes": ListField(),
            "private_key": SecretField(widget=lines),
        }

    def page_of(self, row: IpsecPeer) -> str:
        """Return the peer's own page."""
        return row.get_absolute_url()

    def dependents(self, row: IpsecPeer) -> Iterator[str]:
        """Warn that its prefixes lose their protection."""
        yield f"Traffic to {', '.join(row.prefixes)} is then routed like any other, and no longer encrypted."

    @classmethod
    def review(cls, records: Sequence[ChangeRecord]) -> Iterator[str]:
        """Warn of new rules for a peer that does not exist."""
        for record in (each for each in records if each.section == "wan.zone_policies"):
            before, after = (
                names_in(data.get("rules", ()), "peer") for data in (record.before, record.after)
            )
            if added := after - before:
                known = IpsecPeer.objects.filter(name__in=added).values_list("name", flat=True)
                for name in sorted(added.difference(known)):
                    yield f"There is no IPsec peer {name}, so the rules of zone policy {record} for it have no effect."
