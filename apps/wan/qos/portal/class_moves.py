"""Moves a QoS class to one link by editing its last-resort links, and moves it back."""

from collections.abc import Iterable

from django.db import transaction

from apps.wan.internet.portal.specs import enabled_classes
from apps.wan.pairs.portal.mapping import is_in_service
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.pairs.portal.selectors import map_get
from apps.wan.pairs.portal.services import pair_save
from nfvportal.portal.interfaces.contract import StateConflictError


@transaction.atomic
def class_move(*, link: WanLink, name: str, actor: str) -> tuple[list[str], list[str]]:
    """Make every other link a last resort for a class; return its last-resort links before and after.

    Raises:
        StateConflictError: the gateways would not route the class over the link.
    """
    pair, target = SitePair.objects.select_for_update().get(pk=link.pair_id), link.link.name
    if all(each.name != name for each in enabled_classes(pair.branch)):
        raise StateConflictError(
            f"the class {name} is not enabled on {pair.name}; see the site's Traffic tab"
        )
    if not is_in_service(link):
        raise StateConflictError(
            f"{target} is {'drained' if link.drain else 'a spare' if link.is_spare else 'not up'}"
        )
    if shortfall := pair.shortfalls.get(f"{name}={target}"):
        raise StateConflictError(f"{target} exceeds a link threshold of the class {name}: {shortfall}")
    epoch = map_get(pair)
    if epoch is None or target not in epoch.mapping.values():
        raise StateConflictError(f"no virtual subnet is routed over {target}, so no class can use it")
    before, after = _last_resorts(pair, name), sorted(_link_names(pair) - {target})
    if before != after:
        _save(pair, name, after, actor)
    return before, after


@transaction.atomic
def class_restore(*, pair_id: int, name: str, before: list[str], after: list[str], actor: str) -> None:
    """Undo ``class_move``, given its result.

    Raises:
        StateConflictError: the class has been moved or edited since.
    """
    pair = SitePair.objects.select_for_update().filter(pk=pair_id).first()
    if pair is None or _last_resorts(pair, name) == before:
        return
    if _last_resorts(pair, name) != after:
        raise StateConflictError(f"the last-resort links of {name} on {pair.name} have changed since")
    _save(pair, name, sorted(_link_names(pair).intersection(before)), actor)


def _link_names(pair: SitePair) -> set[str]:
    return set(pair.links.values_list("link__name", flat=True))


def _last_resorts(pair: SitePair, name: str) -> list[str]:
    return sorted(item.partition("=")[2] for item in pair.class_avoids if item.startswith(f"{name}="))


def _save(pair: SitePair, name: str, links: Iterable[str], actor: str) -> None:
    others = [item for item in pair.class_avoids if not item.startswith(f"{name}=")]
    pair.class_avoids = [*others, *(f"{name}={link}" for link in links)]
    pair_save(pair=pair, actor=actor)
