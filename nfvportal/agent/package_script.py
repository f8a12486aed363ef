"""The shell commands that install what roles need. Enrolment and the agent both run them."""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from nfvportal.agent.environment import CURRENT, NEEDS_ENSUREPIP
from nfvportal.plugins.manifest import AgentRole

# Of a package that only recommends its ciphers.
_SERVICE_AND_PLUGINS: Final = {
    "charon-systemd": ("strongswan", "libstrongswan-standard-plugins"),
    "ddclient": ("ddclient", "libio-socket-ssl-perl"),
}
_FUNCTIONS: Final = r"""fail() { echo "$*" >&2; exit 1; }
# Standard input may be this script: no command may read it.
apt_try() {
    DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends --no-remove "$@" </dev/null >/dev/null
}
apt_install() {
    command -v apt-get >/dev/null || fail "Install these packages first: $*"
    echo "Installing $*"
    # After a power cut during an installation, apt does nothing until dpkg has finished that one.
    for journal in /var/lib/dpkg/updates/[0-9]*; do
        [ ! -e "$journal" ] || DEBIAN_FRONTEND=noninteractive dpkg --configure -a </dev/null >/dev/null || true
        break
    done
    apt_try "$@" 2>/dev/null ||
        { apt-get update -q -o Acquire::Languages=none </dev/null >/dev/null && apt_try "$@"; } ||
        fail "Installation failed. Install these packages manually: $*"
}
missing=
command -v ip >/dev/null || missing="$missing iproute2"
command -v nft >/dev/null || missing="$missing nftables"
command -v python3 >/dev/null || missing="$missing python3"
[ -z "$missing" ] || apt_install $missing
python=$(command -v python3)
"$python" -c 'import sys; sys.exit(sys.version_info < (3, 11))' || fail "Python 3.11 or newer is required."
mkdir -p -m 700 "$folder"
# program NAME PACKAGE [SERVICE PLUGINS]
# The script continues without it, and the portal reports it once a feature needs it.
program() {
    command -v "$1" >/dev/null && return
    [ "$(dpkg-query -Wf '${db:Status-Status}' "$2" 2>/dev/null)" != installed ] || return 0
    (apt_install "$2" ${4-}) || return 0
    # The agent starts its own instance.
    systemctl disable --now "${3-$1}" </dev/null >/dev/null 2>&1 || true
}
"""
_LIBRARY_FUNCTIONS: Final = rf"""environment() {{
    PYTHONPATH=$archive "$python" -P -m nfvportal.agent.environment "$folder" "$@" </dev/null
}}
# from_pypi NAME>=VERSION...: the script continues without them, and the portal reports the roles that fail.
from_pypi() {{
    environment "$@" && return
    [ $? = {NEEDS_ENSUREPIP} ] && (apt_install python3-venv) && environment "$@" || true
}}
# need MODULE PACKAGE: the distribution's packages serve only the distribution's Python.
need() {{
    for each in "$folder/{CURRENT}/bin/python" "$python"; do
        "$each" -c "import importlib.util, sys; sys.exit(not importlib.util.find_spec('$1'))" \
            2>/dev/null </dev/null && return
    done
    case $python in
    /usr/bin/python3 | /bin/python3) apt_install "$2" ;;
    *) echo "This device's roles need the Python package $1. Install it for $python." >&2 ;;
    esac
}}
"""


def program_script(roles: Sequence[AgentRole]) -> str:
    """Return the commands for programs. They need ``$folder``, the agent's folder, and set ``$python``."""
    return _FUNCTIONS + _lines(
        " ".join(("program", name, deb, *_SERVICE_AND_PLUGINS.get(deb, ())))
        for role in roles
        for name, deb in role.programs.items()
    )


def library_script(roles: Sequence[AgentRole]) -> str:
    """Return the commands for Python libraries. They follow those for programs, and need the agent's ``$archive``."""
    requirements = " ".join(f"'{name}>={least}'" for name, least in libraries_of(roles).items())
    calls = [f"from_pypi {requirements}"] if requirements else []
    calls += [f"need {module} {deb}" for role in roles for module, deb in role.python_packages.items()]
    return _LIBRARY_FUNCTIONS + _lines(calls)


def libraries_of(roles: Iterable[AgentRole]) -> dict[str, str]:
    """Return each library that some roles need from PyPI, with the lowest version that serves all of them."""
    wanted: dict[str, str] = {}
    for role in roles:
        for name, least in role.pypi_packages.items():
            wanted[name] = max(least, wanted.get(name, least), key=version_numbers)
    return wanted


def version_numbers(version: str) -> list[int]:
    """Return a version in a form that can be compared."""
    return [int(number) for number in re.findall("[0-9]+", version)]


def _lines(calls: Iterable[str]) -> str:
    return "".join(f"{call}\n" for call in dict.fromkeys(calls))
