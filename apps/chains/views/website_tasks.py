"""The guided tasks *Block websites* and *Unblock websites*."""

from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import Any, Final

from django import forms
from django.http import Http404, HttpRequest, HttpResponse, QueryDict

from apps.chains.formats.websites import URL_FILTER
from apps.chains.selectors.devices import devices_with_role
from apps.chains.services.insertion import Function, unused_name
from apps.chains.services.unblocking import Unblocking, blocked_names
from apps.chains.specs import CLASSIFIER_ROLE
from apps.chains.views.security_tasks import (
    FAILURE,
    SUGGESTIONS_MAX,
    WHERE,
    PreviewedTask,
    SecurityTask,
    choose,
    security_tab,
    task_page,
)
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.block_lists import IS_SUFFIX, ReadList, read_names
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.inventory.site_networks import network_prefixes
from nfvportal.portal.lists.catalogue import PUBLIC_LISTS
from nfvportal.portal.lists.models import TYPED_LENGTH_MAX, BlockList, Kind
from nfvportal.portal.lists.section import skipped_warnings
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.pages.widgets import ChoicesField, TextField

# More names become a block list, so that chains and their previews stay small.
INLINE_MAX: Final = 1000
LISTS_HELP: Final = "The portal downloads a public list daily. Add others under Settings, Block lists."


def lines_field(**options: Any) -> TextField:
    """Return an input for lines of websites."""
    widget = forms.Textarea({"rows": 4, "placeholder": "example.com", "spellcheck": "false"})
    return TextField(widget=widget, required=False, strip=False, max_length=TYPED_LENGTH_MAX, **options)


class OfferedLists:
    """The stored lists of names, and the public ones that are not stored yet."""

    def __init__(self) -> None:
        rows = list(BlockList.objects.values_list("name", "kind", "url"))
        self.taken, urls = {name for name, _, _ in rows}, {url for _, _, url in rows}
        self._public = {
            name: each
            for name, each in PUBLIC_LISTS.items()
            if name not in self.taken and each.url not in urls
        }
        self.choices = {name: name for name, kind, _ in rows if kind == Kind.NAMES}
        self.choices |= {name: str(each) for name, each in self._public.items()}

    def edits(self, chosen: list[str]) -> list[Edit]:
        """Return the edits that subscribe to the public ones among them."""
        return [
            Edit("block_lists", None, {"name": name, "url": self._public[name].url})
            for name in chosen
            if name in self._public
        ]


class BlockWebsitesForm(SecurityTask):
    """Adds a URL filter."""

    heading = "Block websites"
    intro = (
        "The gateway refuses these names and their subdomains, in DNS and in HTTP and HTTPS connections. "
        "In these networks it also answers DNS that is meant for other servers, and blocks DNS over TLS and HTTP/3."
    )
    steps = (Step("Websites", ["lists", "websites", "allows_public_suffixes"]), WHERE, FAILURE)

    lists = ChoicesField((), label="Block lists", help_text=LISTS_HELP)
    websites = lines_field(
        help_text="One per line, or paste a hosts, AdBlock or dnsmasq list. Of a whole address, only the name counts."
    )
    allows_public_suffixes = forms.BooleanField(
        label="Allow public suffixes",
        required=False,
        help_text="An entry such as zip then blocks every site below it.",
    )

    def __init__(self, data: QueryDict | None, site: Site | None) -> None:
        super().__init__(data, site)
        self._offered, self._typed = OfferedLists(), ReadList()
        self._own_list = unused_name("blocked-websites", self._offered.taken)
        choose(self.fields["lists"], self._offered.choices)

    def edits(self) -> list[Edit]:
        """Also add the lists that are new."""
        allows_suffixes, chosen = self.cleaned_data["allows_public_suffixes"], self.cleaned_data["lists"]
        self._typed = typed = read_names(
            self.cleaned_data["websites"], allows_suffixes=allows_suffixes, paths="ignore"
        )
        if not typed.entries and (typed.skipped or not chosen):
            raise InvalidInputError("websites", _no_entries(typed))
        self.warnings += skipped_warnings(list(map(str, typed.skipped)), typed.skipped_count)
        edits = self._offered.edits(chosen)
        if len(typed.entries) > INLINE_MAX:
            entries = "\n".join([*typed.entries, *(f"@@||{name}^" for name in sorted(typed.exceptions))])
            values = {"name": self._own_list, "entries": entries, "allows_public_suffixes": allows_suffixes}
            edits.append(Edit("block_lists", None, values))
        return [*edits, *super().edits()]

    def function(self) -> Function:
        """Return the filter."""
        typed, params = self._typed, {"lists": self.cleaned_data["lists"], "blocks_quic": True}
        if len(typed.entries) > INLINE_MAX:
            params["lists"] = [*params["lists"], self._own_list]
        else:
            params |= {"blocked": list(typed.entries), "allowed": sorted(typed.exceptions)}
            params["allows_public_suffixes"] = self.cleaned_data["allows_public_suffixes"]
        return Function(
            URL_FILTER,
            "web-filter",
            "Blocked websites",
            {name: each for name, each in params.items() if each},
        )


def _no_entries(typed: ReadList) -> str:
    if not typed.skipped:
        return "Enter a website, or select a list."
    advice = (
        " If that is intended, select Allow public suffixes." if typed.skipped[0].reason == IS_SUFFIX else ""
    )
    return f"Nothing to block: {typed.skipped[0]}.{advice}"


class UnblockWebsitesForm(PreviewedTask):
    """Lets names pass the URL filters of one site. ``query`` may have the ``website`` and ``source`` of a drop."""

    heading = "Unblock websites"
    steps = (Step("Websites", ["websites", "others"]), Step("Where", ["networks"]))

    websites = ChoicesField(())
    others = lines_field(
        label="Or enter names", help_text="They pass with their subdomains, whatever list has them."
    )
    networks = ChoicesField((), help_text="Select none for all networks.")

    def __init__(self, data: QueryDict | None, site: Site | None, query: QueryDict) -> None:
        super().__init__(data)
        if site is None:
            raise Http404("Open this page from a site's Security tab.")
        self.back = security_tab(site)
        self._classifiers = list(devices_with_role(CLASSIFIER_ROLE).filter(site=site))
        networks = {name: own for each in self._classifiers for name, own in network_prefixes(each).items()}
        choose(self.fields["networks"], {name: name for name in sorted(networks)})
        choose(
            self.fields["websites"],
            {name: name for name in blocked_names(self._classifiers)[:SUGGESTIONS_MAX]},
        )
        if not self.fields["websites"].choices:  # type: ignore[attr-defined]
            del self.fields["websites"]
            self.fields["others"].label = "Names"
        self.initial["others"] = query.get("website", "")
        with suppress(ValueError):
            source = ip_address(query.get("source", ""))
            self.initial["networks"] = [
                name for name, own in networks.items() if any(source in ip_network(each) for each in own)
            ]

    def edits(self) -> list[Edit]:
        """Return the edits of the site's chains."""
        typed = read_names(self.cleaned_data["others"], allows_suffixes=True, paths="keep")
        if typed.skipped:
            raise InvalidInputError("others", str(typed.skipped[0]))
        if not (names := {*self.cleaned_data.get("websites", ()), *typed.entries}):
            raise InvalidInputError("others", "Select or enter a website.")
        unblocking = Unblocking(names, self.cleaned_data["networks"])
        edits = list(unblocking.edits(self._classifiers))
        self.warnings += unblocking.notices
        return edits


@role_required(Role.ADMIN)
def block_websites(request: HttpRequest) -> HttpResponse:
    """Show the task; ``?site=`` preselects a site."""
    return task_page(request, BlockWebsitesForm)


@role_required(Role.ADMIN)
def unblock_websites(request: HttpRequest) -> HttpResponse:
    """Show the task for ``?site=``."""
    return task_page(request, UnblockWebsitesForm, query=request.GET)
