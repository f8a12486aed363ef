"""What an NF type declares about itself, as agents report it and the portal stores it."""

import inspect
import json
from collections.abc import Iterable
from dataclasses import asdict
from typing import Final

from apps.chains.engine.catalogue import NfType
from apps.chains.engine.chain import ServiceTime
from apps.chains.engine.packages.loading import action_profile
from nfvportal.sdk.nf import NetworkFunction

DECLARATION_MAX: Final = 32_768


def declaration_of(nf_type: NfType, queries: Iterable[str] = ()) -> str:
    """Return JSON text. It stays text, because PostgreSQL would reorder the parameters of an object."""
    fields = asdict(nf_type)
    if not nf_type.attachment:
        del fields["attachment"]  # the text is compared with what agents without this field report
    return json.dumps({**fields, "queries": sorted(queries)}, default=sorted)


def class_declaration(name: str, nf_class: type[NetworkFunction]) -> str:
    """Return the declaration of a package's NF."""
    summary = inspect.cleandoc(nf_class.__doc__ or "").partition("\n\n")[0]
    nf_type = NfType(
        slug=name,
        title=nf_class.title or name,
        description=" ".join(summary.split())[:2000],
        profile=action_profile(nf_class.profile),
        service=ServiceTime(nf_class.service_us),
        provenance="Declared by its Python package; enforced on every packet",
        implementation=name,
        parameters={"type": "object", **nf_class.parameters},
    )
    return declaration_of(nf_type, nf_class.queries)
