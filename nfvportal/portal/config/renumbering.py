"""Finds and moves the literal addresses in all sections' ``address_fields`` when a network's prefix changes."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Any, Final

from django.utils.text import capfirst

from nfvportal.plugins.registry import registry
from nfvportal.portal.config.entries import key_of
from nfvportal.portal.config.masks import snapshot
from nfvportal.portal.config.outcome import key_name
from nfvportal.portal.config.section import Data, Edit, Section, section_named

Network = IPv4Network | IPv6Network
_LITERAL: Final = re.compile(
    r"(?<![\w.])(?:\d+(?:\.\d+){3}|[0-9a-f]{1,4}(?::[0-9a-f]{0,4}){2,7})(?:/\d+)?(?![\w.])", re.IGNORECASE
)


@dataclass(frozen=True, slots=True)
class Renumbering:
    """A network at a site gets another prefix; with ``None``, it loses this one."""

    site_id: int
    old: Network
    new: Network | None

    def orphans(self, literal: Network) -> bool:
        """Whether an address or prefix stops meaning the hosts that it meant."""
        if literal == self.old or (self.new and _is_within(self.old, literal)):
            return not _is_within(self.new, literal)
        return _is_within(literal, self.old) and not _is_within(literal, self.new)

    def moved(self, literal: Network) -> Network | None:
        """Return the same part of the new prefix, if it has one."""
        if self.new is None or literal == self.old:
            return self.new
        offset = int(literal.network_address) - int(self.old.network_address)
        if not _is_within(literal, self.old) or offset + literal.num_addresses > self.new.num_addresses:
            return None
        return ip_network(f"{self.new[offset]}/{literal.prefixlen}")


def orphan_warnings(changes: Sequence[Renumbering]) -> Iterator[str]:
    """Yield a sentence for each object that still has former addresses."""
    for section, _, stored in _objects(changes):
        if found := _orphans([stored.get(name) for name in section.address_fields], changes):
            name = f"{capfirst(section.noun)} {key_name(key_of(section, stored))}"
            yield f"{name} refers to {', '.join(found)}, which no longer matches the same hosts."


def carrying_edits(changes: Sequence[Renumbering]) -> Iterator[Edit]:
    """Yield the edits that move the former addresses. Those without a counterpart stay."""
    for section, row, stored in _objects(changes):
        moved = {name: _moved(stored.get(name), changes) for name in section.address_fields}
        if values := {name: value for name, value in moved.items() if value != stored.get(name)}:
            yield Edit(section.name, row.pk, section.readdressed(row, values), stored)


def _objects(changes: Sequence[Renumbering]) -> Iterator[tuple[Section, Any, Data]]:
    for section in (section_named(name, None) for name in registry().config_sections if changes):
        if section.address_fields:
            rows = section.rows()
            if section.has_local_addresses:
                rows = rows.filter(**{f"{section.site_paths[0]}__in": {each.site_id for each in changes}})
            elif {field.name for field in rows.model._meta.fields}.issuperset(section.address_fields):
                # Of thousands of objects, few name these addresses. Their columns are much cheaper to read.
                columns = rows.order_by().values_list("pk", *section.address_fields)
                rows = rows.filter(pk__in=[pk for pk, *values in columns if _orphans(values, changes)])
            yield from ((section, row, snapshot(section, row)) for row in rows)


def _orphans(value: Any, changes: Sequence[Renumbering]) -> list[str]:
    literals = _LITERAL.findall(str(value).replace("\\n", " "))
    return [text for text in dict.fromkeys(literals) if _change_of(text, changes)]


def _change_of(text: str, changes: Sequence[Renumbering]) -> Renumbering | None:
    try:
        literal = ip_network(text, strict=False)
    except ValueError:  # such as a MAC address
        return None
    return next((each for each in changes if each.orphans(literal)), None)


def _moved(value: Any, changes: Sequence[Renumbering]) -> Any:
    def counterpart(found: re.Match[str]) -> str:
        change = _change_of(text := found[0], changes)
        new = change.moved(ip_network(text, strict=False)) if change else None
        return str(new if "/" in text else new[0]) if new else text

    if isinstance(value, dict):
        return {key: _moved(each, changes) for key, each in value.items()}
    if isinstance(value, list):
        return [_moved(each, changes) for each in value]
    return _LITERAL.sub(counterpart, value) if isinstance(value, str) else value


def _is_within(part: Any, whole: Any) -> bool:
    return bool(part and whole and part.version == whole.version and part.subnet_of(whole))
