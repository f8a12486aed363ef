"""``wan-settings.md``: the declared settings of gateways and site pairs."""

import json
from collections.abc import Iterable, Iterator
from typing import Final

from apps.wan.internet.portal.models import GATEWAY_SETTINGS
from apps.wan.pairs.portal.models import PAIR_SETTINGS
from apps.wan.shared.settings import Setting
from tools.reference.markdown import codes, sentence, table

INTRO: Final = (
    "Look up a setting of the WAN app. It has the same name and default in REST, CSV and configuration files."
)


def page() -> Iterator[str]:
    """Yield the blocks of the page."""
    yield from ("# WAN settings", INTRO, "## Of a gateway")
    yield (
        "At `/api/v1/wan/wan-settings/`, and in the section `wan.wan_settings`. "
        "A site pair has the same fields, as a view of its branch's."
    )
    yield _table(GATEWAY_SETTINGS.values())
    yield from ("## Of a site pair", "At `/api/v1/wan/site-pairs/`, and in the section `wan.site_pairs`.")
    yield _table(each for name, each in PAIR_SETTINGS.items() if name not in GATEWAY_SETTINGS)


def _table(settings: Iterable[Setting]) -> str:
    return table(("Field", "Default", "Meaning"), map(_row, settings))


def _row(setting: Setting) -> tuple[str, str, str]:
    meaning = f"{sentence(setting.label)} {setting.help}"
    if setting.choices:
        meaning += f" One of {codes(setting.choices)}."
    if setting.limits:
        meaning += " From {:g} to {:g}.".format(*setting.limits)
    is_chosen = setting.default == "" or "Default:" in setting.help
    return f"`{setting.name}`", "" if is_chosen else f"`{json.dumps(setting.default)}`", meaning
