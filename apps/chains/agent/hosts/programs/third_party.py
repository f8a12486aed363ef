"""Third-party NFs on a server: nftables, and the checks that it shares with the programs of manifests."""

import json
import os
import re
from collections.abc import Callable, Iterable, Mapping
from functools import lru_cache
from typing import Any, Final, Protocol

from apps.chains.agent.hosts.confinement import NFTABLES
from apps.chains.agent.hosts.programs.installed import manifest_named
from apps.chains.agent.hosts.programs.launch import require_programs, validate
from apps.chains.engine.nfs.foreign import foreign_check, nftables_ruleset
from apps.chains.engine.nfs.nft_rules import counters_of, ruleset_check
from apps.chains.engine.programs.manifest import Manifest
from apps.chains.formats.device_spec import NfSpec
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.commands import (
    CommandError,
    CommandTimeoutError,
    ProgramMissingError,
    find_program,
    run_command,
)
from nfvportal.datapath.linux.syscalls import inside_network, new_network

_WHERE: Final = re.compile(r"/dev/stdin:(\d+):(\d+)(?:-\d+)?: (?:Error: )?")
LISTING: Final = ("nft", "-j", "list", "ruleset")
Figures = dict[str, Any]


class Program(Protocol):
    """A foreign program in the namespace that this process is in."""

    def start(self) -> None:
        """Start it, or load its rules.

        Raises:
            OSError: it is not there, or refuses.
        """
        ...

    def figures(self) -> Figures:
        """Return what it says of the packets it saw; may take milliseconds.

        Raises:
            OSError: it does not answer.
        """
        ...


class Nftables:
    """The kernel's firewall with an operator's rules on the bridge."""

    def __init__(self, params: Mapping[str, Any]) -> None:
        self._ruleset = nftables_ruleset(params)

    def start(self) -> None:
        """Load the rules."""
        run_command(["nft", "-f", "-"], self._ruleset)

    def figures(self) -> Figures:
        """Return packets and bytes of every counter in the rules."""
        return {"counters": counters_of(_listing())}


def _listing() -> dict[str, Any]:
    listing: dict[str, Any] = json.loads(run_command(LISTING))
    return listing


def nftables_check(params: Mapping[str, Any]) -> None:
    """Load rules in a namespace that goes away, and look at what nft made of them.

    Raises:
        InvalidInputError: ``params.ruleset``: nft is not here, refuses them, or they do what the profile denies.
    """
    try:
        listing = _loaded(nftables_ruleset(params))
    except ProgramMissingError as error:
        raise InvalidInputError("type", "needs nft on this server: install nftables") from error
    except CommandTimeoutError as error:
        raise InvalidInputError(
            "params.ruleset", "timed out while loading: use a smaller rule set"
        ) from error
    except OSError as error:
        reason = error.reason if isinstance(error, CommandError) else str(error)
        raise InvalidInputError("params.ruleset", nft_words(reason)) from error
    ruleset_check(listing)


def _loaded(ruleset: str) -> dict[str, Any]:
    namespace = new_network()
    try:
        with inside_network(namespace):
            # ``include`` reads files, and errors quote them.
            run_command(NFTABLES.command(find_program("nft"), "-f", "-"), ruleset)
            return _listing()
    finally:
        os.close(namespace)


def nft_words(said: str) -> str:
    """Return nft's complaint as one line, with line and column of the first error.

    >>> nft_words("/dev/stdin:2:7-9: Error: syntax error, unexpected dport\\n  tcp dprt\\n")
    'line 2, column 7: syntax error, unexpected dport (nft)'
    """
    first = said.strip().splitlines()[0] if said.strip() else "rejected without an error message"
    return _WHERE.sub(r"line \1, column \2: ", first, count=1)[:300] + " (nft)"


# TABLE: type -> what it is, how its settings are checked on the server
PROGRAMS: Final[
    dict[str, tuple[Callable[[Mapping[str, Any]], Program], Callable[[Mapping[str, Any]], None]]]
] = {
    "nftables": (Nftables, nftables_check),
}


def is_foreign(type: str, code: str = "") -> bool:
    """Whether a type runs behind the proxy on this device."""
    return type in PROGRAMS or manifest_named(type, code) is not None


def foreign_params_check(type: str, params: Mapping[str, Any], code: str = "") -> None:
    """Validate the parameters of a third-party NF without running its program.

    Raises:
        InvalidInputError: the type is unknown, or ``params.<field>`` breaks its limit.
    """
    if manifest := manifest_named(type, code):
        manifest.checked(params)
    else:
        foreign_check(type, params)


def start_timeout_s(nfs: Iterable[NfSpec]) -> float:
    """Return the longest time that the manifests of these NFs allow for a start; 0 if there are none."""
    manifests = filter(None, (manifest_named(nf.type, nf.code) for nf in nfs))
    return max((manifest.timeout_s for manifest in manifests), default=0.0)


@lru_cache(maxsize=256)
def _validate_once(manifest: Manifest, params_json: str) -> None:
    """Remember successes: every change on a server repeats all its NFs, and large rule sets load slowly."""
    validate(manifest, json.loads(params_json))


def foreign_nfs_check(nfs: Iterable[NfSpec], is_accepted: Callable[[NfSpec], bool] = lambda _: False) -> None:
    """Ask the foreign programs of a spec whether they can run with their settings, apart from those accepted before.

    Raises:
        InvalidInputError: ``nfs[<index>].<field>``; the limit is in the program's own words.
    """
    for index, nf in enumerate(nfs):
        if is_accepted(nf):
            continue
        try:
            if manifest := manifest_named(nf.type, nf.code):
                require_programs(manifest)
                _validate_once(manifest, json.dumps(manifest.checked(nf.params), sort_keys=True))
            elif nf.type in PROGRAMS:
                PROGRAMS[nf.type][1](nf.params)
        except InvalidInputError as error:
            raise InvalidInputError(
                f"nfs[{index}].{error.field}", f"{error.limit}, in {nf.instance}"
            ) from error
