"""BIND on the machine ``web`` of ``offices.py``, which takes the updates of one name."""

from tests.bed.internet import WEB
from tests.bed.offices import ZONE

NAME = f"vpn.{ZONE}"
SECRET = "c2VjcmV0IG9mIHRoZSB0ZXN0LCBsb25nIGVub3VnaCE="
NAMED = """
options {{ directory "{folder}"; pid-file none; session-keyfile none; recursion no; dnssec-validation no; }};
controls {{ }};
key "office" {{ algorithm hmac-sha256; secret "{secret}"; }};
zone "{zone}" {{ type primary; file "zone"; update-policy {{ grant office name {name}. A; }}; }};
"""


def name_server_start(bed):
    folder = bed.agent_folder("named")
    folder.mkdir(exist_ok=True)
    for old in folder.glob("*.jnl"):
        old.unlink()
    (folder / "zone").write_text(f"$TTL 1\n@ SOA ns mail 1 60 60 60 1\n@ NS ns\nns A {WEB}\n")
    (folder / "named.conf").write_text(NAMED.format(folder=folder, secret=SECRET, zone=ZONE, name=NAME))
    bed.start("web", "named", "-g", "-4", "-n", "1", "-c", str(folder / "named.conf"))
