"""Which pairs of network functions may run in parallel: a matrix for the eye, and a table of the reasons."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from django.utils.html import format_html

from apps.chains.selectors.words import fields_text
from apps.chains.views.graphs import Json
from nfvportal.portal.web.pages.listing import Column
from nfvportal.portal.web.pages.tables import Table


class Kind(NamedTuple):
    """How a pair may run."""

    symbol: str
    word: str
    meaning: str


KINDS: Final = {
    "ok": Kind("∥", "parallel", "parallel on a shared buffer, without a copy"),
    "copy_header": Kind("∥H", "header copy", "parallel; the later one gets a copy of the headers"),
    "copy_full": Kind("∥F", "full copy", "parallel; the later one gets a copy of the whole packet"),
    "no": Kind("→", "sequential", "must run sequentially"),
}


def pairs_context(pairs: Sequence[Json]) -> dict[str, Any]:
    """Return what ``chains/parts/pair_matrix.html`` shows."""
    by_index = {pair[end]: pair[f"{end}_name"] for pair in pairs for end in ("first", "second")}
    titles = [f"{at + 1} {name}" for at, name in sorted(by_index.items())]
    cells = {(pair["first"], pair["second"]): {**pair, "shown": KINDS[pair["kind"]]} for pair in pairs}
    return {
        "count": len(pairs),
        "parallel_count": sum(pair["kind"] != "no" for pair in pairs),
        "free_count": sum(pair["kind"] == "ok" for pair in pairs),
        "columns": titles[1:],
        "rows": [
            (title, [cells.get((first, second)) for second in range(1, len(titles))])
            for first, title in enumerate(titles[:-1])
        ],
        "reasons": reasons_table("reasons", "Reasons as a table", pairs),
    }


def reasons_table(name: str, label: str, pairs: Sequence[Json]) -> Table:
    """Return each pair with the rule that decides it."""
    columns = (
        Column("Pair", cell=lambda pair: f"{pair['first_name']} → {pair['second_name']}"),
        Column("Result", cell=_kind_html),
        Column("Reason", cell=_reason),
        Column("Fields", cell=lambda pair: fields_text(pair["fields"])),
        Column("Rule", cell=lambda pair: format_html("<code>{}</code>", pair["rule"])),
    )
    return Table(name, label, columns, pairs, key=lambda pair: f"{pair['first']}-{pair['second']}")


def _kind_html(pair: Json) -> str:
    kind = KINDS[pair["kind"]]
    return format_html(
        '<span class="verdict-chip" data-kind="{}" title="{}">'
        '<span class="symbol" aria-hidden="true">{}</span>{}</span>',
        *(pair["kind"], kind.meaning, kind.symbol, kind.word),
    )


def _reason(pair: Json) -> list[str]:
    advisory = format_html("<strong>{}</strong>", "Allowed because its state is marked advisory.")
    return [pair["reason"], advisory if pair.get("is_state_advisory") else ""]
