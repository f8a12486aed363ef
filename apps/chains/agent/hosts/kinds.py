"""Which host runs an NF."""

from collections.abc import Callable
from functools import partial

from apps.chains.agent.fast.functions import COMPILED
from apps.chains.agent.hosts.base import Host, HostContext
from apps.chains.agent.hosts.packages.host import PackageHost
from apps.chains.agent.hosts.programs.host import ProgramHost
from apps.chains.agent.hosts.programs.third_party import foreign_params_check, is_foreign
from apps.chains.agent.hosts.python import PythonHost
from apps.chains.engine.nfs.registry import MAKERS, make_nf
from apps.chains.formats.device_spec import NfSpec

MakeHost = Callable[[str, HostContext, NfSpec], Host]


def host_kind(nf: NfSpec) -> tuple[str, MakeHost]:
    """Return the name of an NF's host, and what creates it. NFs with the same name share a process."""
    if is_foreign(nf.type, nf.code):
        return nf.key, ProgramHost
    is_compiled = nf.type in COMPILED and (nf.writes is None or COMPILED[nf.type] <= nf.writes)
    if is_compiled and not nf.reassembly:
        return f"path {nf.path} {nf.route}", partial(PythonHost, is_alone=False)
    return nf.key, PythonHost if nf.type in MAKERS else PackageHost


def check_nf(nf: NfSpec) -> None:
    """Make sure that an NF can be started.

    Raises:
        InvalidInputError: its type is unknown or a parameter breaks its limit.
    """
    if is_foreign(nf.type, nf.code):
        foreign_params_check(nf.type, nf.params, nf.code)
    elif not nf.is_plugin:  # a missing plugin fails alone, in its own process
        make_nf(nf.type, nf.params)
