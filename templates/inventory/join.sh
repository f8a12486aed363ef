#!/bin/sh
{ # The braces make an incomplete download a syntax error, so that none of it runs.
# Enrols this machine as the device {{ device }} of {{ portal }}. Works once; generate a new command on the device's page.
set -eu
fail() { echo "$*" >&2; exit 1; }
folder=${NFV_AGENT_FOLDER:-/opt/nfvportal-agent}
[ "$(id -u)" = 0 ] || fail "Run this command as root: sudo is not installed."
# Standard input is this script: no command may read it.
apt_try() { DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends --no-remove "$@" </dev/null >/dev/null; }
apt_install() {
    command -v apt-get >/dev/null || fail "Install these packages first: $*"
    echo "Installing $*"
    apt_try "$@" 2>/dev/null || { apt-get update -q -o Acquire::Languages=none </dev/null >/dev/null && apt_try "$@"; } || fail "Installation failed. Install these packages manually: $*"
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
has_module() { "$python" -c "import importlib.util, sys; sys.exit(not importlib.util.find_spec('$1'))" 2>/dev/null </dev/null; }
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
    "$python" -m pip install -q --no-cache-dir --disable-pip-version-check --retries 1 --only-binary :all: "$1>=$2" </dev/null ||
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
# program NAME PACKAGE: enrolment continues without it, and the portal reports it once a feature needs it.
program() {
    command -v "$1" >/dev/null && return
    [ "$(dpkg-query -Wf '${db:Status-Status}' "$2" 2>/dev/null)" != installed ] || return 0
    (apt_install "$2") || return 0
    # The agent starts its own instance.
    systemctl disable --now "$1" </dev/null >/dev/null 2>&1 || true
}
{% for name, package in programs.items %}program {{ name }} {{ package }}
{% endfor %}{% for name, version in pypi_packages.items %}from_pypi {{ name }} {{ version }}
{% endfor %}{% for module, package in python_packages.items %}need {{ module }} {{ package }}
{% endfor %}{% if signing_keys %}command -v ssh-keygen >/dev/null || apt_install openssh-client
printf '%s\n'{% for key in signing_keys %} '{{ key }}'{% endfor %} >"$folder/signing_keys"
{% endif %}curl -fsS "{{ portal }}/join/agent.zip" -o "$folder/agent.new"
echo "{{ sha256 }}  $folder/agent.new" | sha256sum --check --status || fail "The downloaded agent failed its checksum. Try again."
mv "$folder/agent.new" "$folder/agent.zip"
PYTHONPATH="$folder/agent.zip" exec "$python" -m nfvportal.agent.join "{{ portal }}" "{{ code }}" --folder "$folder" "$@"
}
