"""Reads chains, rules and sets in the JSON form of nft.

nft 1.0.6 uses freed memory when it prints a table that has one flag, as the guard's have. Mostly just the flag is
garbled, but the output can also end there. Listings of chains and sets print no table.
"""

import json
from typing import Any

from nfvportal.datapath.linux.commands import CommandError, CommandTimeoutError
from nfvportal.datapath.linux.nftables import nft

Entry = dict[str, Any]


def nft_entries(table: tuple[str, str] | None = None, *, is_numeric: bool = False) -> list[Entry]:
    """Return the entries of one table, given as family and name, or of all; errors as of ``run_program``."""

    def listing(*what: str) -> list[Entry]:
        text = nft("--json", *["--numeric"] * is_numeric, "list", *what)
        # A Python callback lets other threads, such as link probing, run during a long parse.
        entries = json.loads(text, object_hook=lambda item: item)["nftables"]
        return [each for each in entries if "metainfo" not in each and table in (None, _table_of(each))]

    try:
        return listing("table", *table) if table else listing("ruleset")
    except CommandTimeoutError:
        raise
    except (CommandError, ValueError):
        found = listing("sets") + listing("maps")
        for chain in listing("chains"):
            found += listing("chain", *_table_of(chain), chain["chain"]["name"])
        return found


def _table_of(entry: Entry) -> tuple[str, str]:
    ((kind, item),) = entry.items()
    return item["family"], item["name" if kind == "table" else "table"]
