"""People's laptops on the Internet, which connect with ``wg-quick`` and a downloaded file."""

import os
import re
from base64 import b64decode

from tests.bed.network import Host, add_machines, attach, inside
from tests.bed.processes import run
from tests.support.form_pages import FormPage

PASSWORD = "a long enough secret"
# The real one would change the name servers of this whole machine.
RESOLVCONF = '#!/bin/sh\n[ "$1" != -a ] || cat > "$(dirname "$0")/resolv.conf"\n'


class Laptop:
    """A machine with the public address ``203.0.113.(4 * number + 2)``."""

    def __init__(self, bed, name, number, router="net"):
        self.name, self.host, self.public = name, Host(name), f"203.0.113.{4 * number + 2}"
        self._folder = bed.agent_folder(name)
        self._folder.mkdir()
        (self._folder / "resolvconf").write_text(RESOLVCONF)
        (self._folder / "resolvconf").chmod(0o755)
        self._file = self._folder / f"{name}.conf"
        add_machines(name)
        attach(name, "eth0", f"{self.public}/30", router, name, f"203.0.113.{4 * number + 1}")

    def connect(self, file=""):
        """Turn the tunnel off and on, with a new file or the former one."""
        if self._file.exists():
            self._wg_quick("down")
        if file:
            self._file.write_text(file)
        self._wg_quick("up")

    def _wg_quick(self, verb):
        path = f"PATH={self._folder}:{os.environ['PATH']}"
        # wireguard-go keeps the output open.
        script = 'wg-quick "$0" "$1" > "$1.log" 2>&1 || { cat "$1.log"; exit 1; }'
        run(*inside(self.name, "env", path, "sh", "-c", script, verb, str(self._file)))

    @property
    def address(self):
        return re.search(r"Address = ([\d.]+)", self._file.read_text())[1]

    @property
    def name_server(self):
        return re.search(r"nameserver (\S+)", (self._folder / "resolv.conf").read_text())[1]


def downloaded(page):
    """Return the file behind a page's download button."""
    found = re.search(r'href="data:[^,]+,([^"]+)" download=', page)
    assert found, re.findall(r'(?:field-error"|"error")>([^<]+)', page)
    return b64decode(found[1]).decode()


def device_add(browser, gateway, owner, **fields):
    """Add a person's device as an administrator does, and return its file."""
    form = FormPage(browser, f"/wan/gateways/{gateway}/remote-access/devices/add/")
    return downloaded(form.send(owner=owner, **{"name": "laptop"} | fields).page)


def access_set_up(operator, gateway, endpoint, *people, **fields):
    """Turn remote access on with the form's defaults, and add users with the role member."""
    FormPage(operator.browser, f"/wan/gateways/{gateway}/remote-access/").save(endpoint=endpoint, **fields)
    for name in people:
        FormPage(operator.browser, "/config/objects/users/add/?role=member").save(
            name=name, password=PASSWORD
        )
