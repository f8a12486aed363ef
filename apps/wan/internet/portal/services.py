"""Changes to a gateway's WAN settings: directly, or through a site pair that shows those of its branch."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

from django.db.models import Q

from apps.wan.forwards.portal.services import forwards_check
from apps.wan.internet.engine.policy import HEADQUARTERS, LOCAL, MODES, OFF, UNMANAGED
from apps.wan.internet.portal.models import GATEWAY_SETTINGS, WanSettings
from apps.wan.internet.portal.specs import gateway_access, is_internet_link, pair_access, uses_mode
from apps.wan.internet.settings import INTERNET
from apps.wan.pairs.portal.announcements import announce_pairs
from apps.wan.pairs.portal.drafts import Draft
from apps.wan.pairs.portal.models import SitePair
from apps.wan.routing.portal.services import gateway_check
from apps.wan.routing.portal.site_routes import with_peers_mark
from apps.wan.shared.engine.addresses import EVERYWHERE
from apps.wan.uplinks.portal.models import Uplink
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import current_recorder, recorded
from nfvportal.portal.base.bulk_sql import grouped, rows_insert
from nfvportal.portal.inventory.services import Actor, fields_clean, model_errors_raised, validation_reported


def settings_fields(settings: WanSettings) -> dict[str, Any]:
    """Return what users edit, as plain values."""
    return {name: getattr(settings, name) for name in GATEWAY_SETTINGS}


@recorded("settings")
def wan_settings_save(settings: WanSettings, fields: Mapping[str, Any], actor: Actor) -> WanSettings:
    """Create or change a gateway's settings; fields that are left out stay.

    Raises:
        InvalidInputError: names the field.
    """
    with validation_reported(settings):
        before = settings_fields(settings) if settings.pk else None
        if before and fields.get("gateway", settings.gateway) != settings.gateway:
            raise InvalidInputError("gateway", "cannot be changed")
        gateway = settings.gateway = fields.get("gateway") or settings.gateway
        gateway_check(gateway)
        _assign(settings, fields)
        settings.internet_access = settings.internet_access or _default_mode(
            gateway.uplinks.exists(), gateway.pk in _in_service([gateway.pk])
        )
        fields_clean(settings)
        after = settings_fields(settings)
        settings.save(update_fields=before and [name for name in after if after[name] != before[name]])
        pairs = list(gateway.pairs_a.order_by("pk"))
        if pairs and not any(pair.carries_internet for pair in pairs):
            for pair in _with_alternatives(pairs[0], pairs):
                pair.carries_internet = True
        for pair in pairs:
            pair.settings = settings
        SitePair.objects.bulk_update(pairs, ["settings", "carries_internet"])
        _access_check(settings, [pair for pair in pairs if pair.carries_internet], gateway.uplinks.exists())
        forwards_check(gateway)
        if before != after:
            _publish([gateway.pk], pairs)
    return settings


@recorded("settings")
def wan_settings_delete(settings: WanSettings, actor: Actor) -> None:
    """Leave a gateway unmanaged and without QoS.

    Raises:
        InvalidInputError: it is a branch, whose site pairs show these settings.
    """
    gateway = settings.gateway
    if pair := settings.pairs.first():
        raise InvalidInputError("", f"site pair {pair} uses them; select unmanaged Internet access instead")
    WanSettings.objects.filter(pk=settings.pk).delete()
    _publish([gateway.pk], [])


def branch_settings_save(drafts: Sequence[Draft]) -> None:
    """Write the settings that pairs show of their branches, and connect the unsaved pairs with them.

    Raises:
        InvalidInputError: names the field.
    """
    ids = [draft.pair.gateway_a_id for draft in drafts]
    locked = WanSettings.objects.select_for_update(no_key=True).filter(gateway__in=ids).order_by("pk")
    found = {row.gateway_id: row for row in locked}
    pairs = list(SitePair.objects.order_by("pk").filter(gateway_a__in=ids))
    pairs_at, serving = grouped(pairs, "gateway_a_id"), _in_service(ids)
    with_uplink = set(Uplink.objects.order_by().filter(gateway__in=ids).values_list("gateway", flat=True))
    if recorder := current_recorder():  # the record of a new pair has no former values
        recorder.watch(found.get(each.pair.gateway_a_id) for each in drafts if not _stays(each))
    added, changed = {}, set()
    for draft in drafts:
        pair, pk = draft.pair, draft.pair.gateway_a_id
        settings = found.get(pk) or WanSettings()
        settings.gateway = pair.gateway_a
        before, has_tunnel = settings_fields(settings), any(map(is_internet_link, draft.links))
        others = pairs_at[pk] = [each for each in pairs_at[pk] if each != pair]
        _shown_assign(draft, settings, others, _default_mode(has_tunnel, pk in serving))
        if pair.carries_internet:
            _access_check(settings, [pair], has_tunnel or pk in with_uplink)
        if not settings.pk:
            added[pk] = settings
        elif settings_fields(settings) != before:
            settings.save(force_update=True)
            changed.add(pk)
    rows_insert(list(added.values()))
    moved = []
    for pair in (draft.pair for draft in drafts):
        pair.settings = found.get(pair.gateway_a_id) or added[pair.gateway_a_id]
        others = pairs_at[pair.gateway_a_id]
        if pair.carries_internet or pair.gateway_a_id not in found:
            carriers = _with_alternatives(pair, others) if pair.carries_internet else []
            for other in others:
                other.settings, other.carries_internet = pair.settings, other in carriers
            moved += others
    SitePair.objects.bulk_update(moved, ["settings", "carries_internet"])
    if changed := changed | {pk for pk in ids if pairs_at[pk]}:
        _publish(changed, [other for pk in changed for other in pairs_at[pk]])


def _stays(draft: Draft) -> bool:
    """Whether a pair is stored, and keeps its branch."""
    return draft.stored is not None and draft.stored.gateway_a_id == draft.pair.gateway_a_id


def _shown_assign(draft: Draft, settings: WanSettings, others: Sequence[SitePair], default_mode: str) -> None:
    """Give a branch's settings the values of one of its pairs, and decide whether that carries Internet traffic."""
    pair, stored, given = draft.pair, draft.stored, dict(draft.settings)
    if stored and not _stays(draft):
        given, stored = settings_fields(stored.branch) | given, None
    if not given.get("internet_access"):
        given.pop("internet_access", None)
    pair.carries_internet, is_shown = _carries_internet(pair, stored, others, given, settings)
    _assign(settings, {name: value for name, value in given.items() if is_shown or name not in INTERNET})
    settings.internet_access = settings.internet_access or default_mode
    with model_errors_raised():
        fields_clean(settings)


def _carries_internet(
    pair: SitePair,
    stored: SitePair | None,
    others: Sequence[SitePair],
    given: Mapping[str, Any],
    settings: WanSettings,
) -> tuple[bool, bool]:
    """Return whether a pair carries its branch's Internet traffic, and whether the given Internet settings count."""
    mode = given.get("internet_access") or (stored.branch.internet_access if stored else "")
    alternatives = _with_alternatives(pair, others)
    rival = next((other for other in others if other.carries_internet and other not in alternatives), None)
    if rival and mode in MODES and settings.is_managed:
        limit = f"site pair {rival} already manages Internet access on {pair.gateway_a}; select unmanaged"
        raise InvalidInputError("internet_access", limit)
    if rival and mode not in MODES:
        for name in (name for name in INTERNET if isinstance(given.get(name), list) and given[name]):
            raise InvalidInputError(name, f"is a setting of {pair.gateway_a}; set it on site pair {rival}")
        return False, False
    if (
        stored
        and not stored.carries_internet
        and settings.is_managed
        and mode not in MODES
        and not alternatives
    ):
        return False, False
    is_joining = bool(alternatives) and not (stored and stored.headquarters_rank)
    return True, mode in MODES or not is_joining


def _with_alternatives(pair: SitePair, pairs: Iterable[SitePair]) -> list[SitePair]:
    """Return those of a branch's pairs that are this one, or have a rank like it."""
    return [each for each in pairs if each == pair or (each.headquarters_rank and pair.headquarters_rank)]


def _assign(settings: WanSettings, fields: Mapping[str, Any]) -> None:
    """An empty mode keeps the stored one."""
    for name in GATEWAY_SETTINGS.keys() & fields.keys():
        if fields[name] or name != "internet_access":
            setattr(settings, name, fields[name])


def _default_mode(has_uplink: bool, is_in_service: bool) -> str:
    """Managed access closes a gateway's ports, so one that is already in service does not get it unasked."""
    return LOCAL if has_uplink and not is_in_service else UNMANAGED


def _in_service(gateway_ids: Collection[int]) -> set[int]:
    """Return at least those of some gateways that have a site pair."""
    pairs = SitePair.objects.order_by().filter(Q(gateway_a__in=gateway_ids) | Q(gateway_b__in=gateway_ids))
    return set[int]().union(*pairs.values_list("gateway_a", "gateway_b"))


def _access_check(settings: WanSettings, pairs: Collection[SitePair], has_uplink: bool) -> None:
    """Reject settings that cannot work, given the pairs that may carry Internet traffic."""
    access = gateway_access(settings, pairs)

    def field_of(mode: str) -> str:
        return "internet_access" if settings.internet_access == mode else "internet_classes"

    if access.uses(HEADQUARTERS) and not pairs:
        raise InvalidInputError(
            field_of(HEADQUARTERS), "this site has no headquarters; connect it to one first"
        )
    if access.falls_back and not has_uplink:
        raise InvalidInputError("internet_fallback", "needs an Internet uplink")
    if access.uses(LOCAL) and not has_uplink:
        raise InvalidInputError(field_of(LOCAL), "local break-out needs an Internet uplink")
    if settings.internet_access == OFF and any(EVERYWHERE[6] in pair.remote_prefixes for pair in pairs):
        raise InvalidInputError(
            "internet_access", "remove the remote prefix ::/0 to turn Internet access off"
        )


def backhaul_end(pairs: Iterable[SitePair]) -> None:
    """Change the modes of branches that have lost their last headquarters with these deleted pairs.

    What went through it does not break out locally, unless the branch had that as its fallback.
    """
    lost = [pair for pair in pairs if uses_mode(pair, HEADQUARTERS)]
    rest = SitePair.objects.filter(gateway_a__in=[pair.gateway_a_id for pair in lost], carries_internet=True)
    connected = set(rest.values_list("gateway_a", flat=True))
    changed = []
    for access in (pair_access(pair) for pair in lost if pair.gateway_a_id not in connected):
        modes = {HEADQUARTERS: LOCAL if access.falls_back else OFF}
        classes = [f"{name}={modes.get(mode, mode)}" for name, mode in access.class_modes.items()]
        mode = modes.get(access.mode, access.mode)
        changed.append(WanSettings(pk=access.settings.pk, internet_access=mode, internet_classes=classes))
    WanSettings.objects.bulk_update(changed, ["internet_access", "internet_classes"])


def _publish(gateway_ids: Collection[int], pairs: Collection[SitePair]) -> None:
    with_peers_mark(gateway_ids)
    announce_pairs(pairs)
