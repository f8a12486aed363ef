"""Which host runs an NF."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial

from apps.chains.agent.fast.functions import COMPILED
from apps.chains.agent.hosts.appliances.host import ApplianceHost
from apps.chains.agent.hosts.base import Host, HostContext
from apps.chains.agent.hosts.packages.host import PackageHost
from apps.chains.agent.hosts.programs.host import ProgramHost
from apps.chains.agent.hosts.programs.third_party import foreign_params_check, is_foreign
from apps.chains.agent.hosts.python import PythonHost
from apps.chains.engine.appliances import BRIDGE, IMPLEMENTATIONS, PARAMETERS
from apps.chains.engine.nfs.registry import MAKERS, make_nf
from apps.chains.formats.device_spec import NfSpec
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.nf_parameters import checked_params

MakeHost = Callable[[str, HostContext, NfSpec], Host]


def host_kind(nf: NfSpec) -> tuple[str, MakeHost]:
    """Return the name of an NF's host, and what creates it. NFs with the same name share a process."""
    if nf.type in IMPLEMENTATIONS:
        return nf.key, ApplianceHost
    if is_foreign(nf.type, nf.code):
        return nf.key, ProgramHost
    is_compiled = nf.type in COMPILED and (nf.writes is None or COMPILED[nf.type] <= nf.writes)
    if is_compiled and not nf.reassembly:
        return f"path {nf.path} {nf.route}", partial(PythonHost, is_alone=False)
    return nf.key, PythonHost if nf.type in MAKERS else PackageHost


def by_direction(nfs: Iterable[NfSpec]) -> list[NfSpec]:
    """Split the NFs that need a process per direction.

    A rate limiter has a bucket for each. An appliance's output is matched with its input, whose order holds only there.
    """
    found = []
    for nf in nfs:
        if nf.type in (BRIDGE, "rate_limiter") and not nf.port and nf.return_path:
            found += [replace(nf, path=nf.return_path, return_path=0), replace(nf, return_path=0)]
        else:
            found.append(nf)
    return found


def check_nf(nf: NfSpec) -> None:
    """Make sure that an NF can be started.

    Raises:
        InvalidInputError: its type is unknown or a parameter breaks its limit.
    """
    if nf.type in IMPLEMENTATIONS:
        checked_params(PARAMETERS, nf.params)
        if not nf.appliances:
            raise InvalidInputError("nfs", f"{nf.instance} has no instance on this server")
    elif is_foreign(nf.type, nf.code):
        foreign_params_check(nf.type, nf.params, nf.code)
    elif not nf.is_plugin:  # a missing plugin fails alone, in its own process
        make_nf(nf.type, nf.params)
