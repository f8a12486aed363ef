#!/bin/sh
{ # The braces make an incomplete download a syntax error, so that none of it runs.
# Enrols this machine as the device {{ device }} of {{ portal }}. Works once; generate a new command on the device's page.
set -eu
folder=${NFV_AGENT_FOLDER:-/opt/nfvportal-agent}
[ "$(id -u)" = 0 ] || { echo "Run this command as root: sudo is not installed." >&2; exit 1; }
{{ install_programs|safe }}{% if signing_keys %}command -v ssh-keygen >/dev/null || apt_install openssh-client
printf '%s\n'{% for key in signing_keys %} '{{ key }}'{% endfor %} >"$folder/signing_keys"
{% endif %}curl -fsS "{{ portal }}/join/agent.zip" -o "$folder/agent.new"
echo "{{ sha256 }}  $folder/agent.new" | sha256sum --check --status || fail "The downloaded agent failed its checksum. Try again."
archive=$folder/agent.new
{{ install_libraries|safe }}mv "$folder/agent.new" "$folder/agent.zip"
PYTHONPATH="$folder/agent.zip" exec "$python" -m nfvportal.agent.join "{{ portal }}" "{{ code }}" --folder "$folder" "$@"
}
