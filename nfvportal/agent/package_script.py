"""The shell commands that install what roles need. Enrolment and the agent both run them."""

from collections.abc import Sequence
from typing import Final

from nfvportal.plugins.manifest import AgentRole

_FUNCTIONS: Final = r"""fail() { echo "$*" >&2; exit 1; }
# Standard input may be this script: no command may read it.
apt_try() {
    DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends --no-remove "$@" </dev/null >/dev/null
}
apt_install() {
    command -v apt-get >/dev/null || fail "Install these packages first: $*"
    echo "Installing $*"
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
[ ! -x "$folder/venv/bin/pip" ] || python=$folder/venv/bin/python
has_module() {
    "$python" -c "import importlib.util, sys; sys.exit(not importlib.util.find_spec('$1'))" 2>/dev/null </dev/null
}
# from_pypi NAME VERSION: install into the agent's own environment, unless that version or a newer one is there.
from_pypi() {
    "$python" -c "import importlib.metadata, re, sys
found, wanted = ([*map(int, re.findall('[0-9]+', text))] for text in (importlib.metadata.version('$1'), '$2'))
sys.exit(found < wanted)" 2>/dev/null </dev/null && return
    if [ "$python" != "$folder/venv/bin/python" ]; then
        has_module ensurepip || apt_install python3-venv
        "$python" -m venv --system-site-packages "$folder/venv" </dev/null
        python=$folder/venv/bin/python
    fi
    echo "Installing $1 from PyPI"
    "$python" -m pip install -q --no-cache-dir --disable-pip-version-check --retries 1 --only-binary :all: \
        "$1>=$2" </dev/null ||
        echo "Could not install $1. To try again: $folder/venv/bin/pip install '$1>=$2'" >&2
}
# need MODULE PACKAGE: the distribution's packages serve only the distribution's Python.
need() {
    has_module "$1" && return
    case $(command -v python3) in
    /usr/bin/python3 | /bin/python3) apt_install "$2" ;;
    *) echo "This device's roles need the Python package $1. Install it for $python." >&2 ;;
    esac
}
# program NAME PACKAGE: the script continues without it, and the portal reports it once a feature needs it.
program() {
    command -v "$1" >/dev/null && return
    [ "$(dpkg-query -Wf '${db:Status-Status}' "$2" 2>/dev/null)" != installed ] || return 0
    (apt_install "$2") || return 0
    # The agent starts its own instance.
    systemctl disable --now "$1" </dev/null >/dev/null 2>&1 || true
}
"""


def package_script(roles: Sequence[AgentRole]) -> str:
    """Return the commands. They need ``$folder``, the agent's folder, and set ``$python`` to its interpreter."""
    calls = [
        *(("program", *item) for role in roles for item in role.programs.items()),
        *(("from_pypi", *item) for role in roles for item in role.pypi_packages.items()),
        *(("need", *item) for role in roles for item in role.python_packages.items()),
    ]
    return _FUNCTIONS + "".join(f"{' '.join(call)}\n" for call in dict.fromkeys(calls))
