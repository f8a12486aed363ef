"""A block list from its upload to Chromium, which tries ECH, a shared connection, HTTP/3 and IPv6."""

import base64
import hashlib
import html
import re
import subprocess
import tempfile
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.bed.network import NAME_SERVER, inside, ip
from tests.support.foreign import missing_tool
from tests.support.form_pages import FormPage
from tests.support.waiting import wait_until
from tests.system.shop.two_networks import GATEWAY, PROVIDER, WEB, WEB_6, task, two_networks, upload_list

# A browser shares a connection between the names that have one address and may get the same cookies.
ADDRESSES = {
    "news.test": WEB,
    "shared.news.test": WEB,
    "ech.games.test": "192.0.2.54",
    "h3.games.test": "192.0.2.55",
    "ok.games.test": "192.0.2.56",
    "v6.games.test": WEB_6,
}
OWN_ADDRESSES = (NAME_SERVER, "192.0.2.54", "192.0.2.55", "192.0.2.56")
PAGE = "".join(f'<script src="https://{name}/how.js"></script>' for name in ADDRESSES)
EVERY_WAY = {"news": "plain", "shared": "shared", "ech": "ECH", "h3": "HTTP/3", "ok": "ECH", "v6": "IPv6"}
GUEST = "10.12.22.9"


def has_go():
    found = not missing_tool("go") and re.search(r"go1\.(\d+)", subprocess.getoutput("go version"))
    return bool(found) and int(found[1]) >= 24


pytestmark = pytest.mark.skipif(
    not has_go() or any(map(missing_tool, ("chromium", "gtlsserver", "unbound"))),
    reason="needs Go 1.24, Chromium, ngtcp2 and Unbound",
)


@pytest.fixture
def browse(bed, tmp_path):
    """Serve the websites at the provider, and return the function that loads them at a host."""
    server, certificate, key, ech = (str(tmp_path / name) for name in ("site", "cert.pem", "key.pem", "ech"))
    subprocess.run(["go", "build", "-o", server, Path(__file__).with_name("ech_site.go")], check=True)
    names = ",".join(f"DNS:{name}" for name in ADDRESSES)
    request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=web"
    request += f" -addext subjectAltName={names}"
    subprocess.run(
        ["openssl", *request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True
    )
    (tmp_path / "index.html").write_text(PAGE)
    (tmp_path / "how.js").write_text("document.write('<p>h3.games.test HTTP/3</p>')")
    for address in OWN_ADDRESSES:
        ip(PROVIDER, f"address add {address}/32 dev lo")
    bed.start(PROVIDER, server, certificate, key, str(tmp_path), ech)
    bed.start(
        PROVIDER, "gtlsserver", "-q", "-d", str(tmp_path), ADDRESSES["h3.games.test"], "443", key, certificate
    )
    keys = wait_until(lambda: Path(ech).exists() and Path(ech).read_bytes(), "the server has its ECH key")
    record = f"00010000010003026832 0005 {len(keys):04x} {keys.hex()}".replace(" ", "")
    records = [f"--host-record={name},{address}" for name, address in ADDRESSES.items()]
    records += [f"--dns-rr={name}.games.test,65,{record}" for name in ("ech", "ok")]
    options = f"-k --conf-file=/dev/null --pid-file= --no-resolv --no-hosts --local=/#/ -z -a {NAME_SERVER}"
    bed.start(PROVIDER, "dnsmasq", *options.split(), *records)
    public_key = x509.load_pem_x509_certificate(Path(certificate).read_bytes()).public_key()
    digest = hashlib.sha256(public_key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest()

    def load(host):
        """Return how each site has loaded. The flags make up for a private certificate and test addresses."""
        with tempfile.TemporaryDirectory() as profile:
            flags = (
                f"--headless --no-sandbox --disable-gpu --user-data-dir={profile} --no-proxy-server --dump-dom "
                f"--ignore-certificate-errors-spki-list={base64.b64encode(digest).decode()} "
                f"--ip-address-space-overrides=[{WEB_6}]:443=public "
                "--origin-to-force-quic-on=h3.games.test:443 https://news.test/"
            )
            page = subprocess.run(
                inside(host, "chromium", *flags.split()), capture_output=True, text=True, timeout=90
            )
        return dict(re.findall(r"<p>(\w+)\S* (\S+)</p>", page.stdout))

    yield load
    for address in OWN_ADDRESSES:
        ip(PROVIDER, f"address delete {address}/32 dev lo")


def explained(operator, tab, source, name):
    query = f"source={source}&destination={name}&protocol=tcp"
    return FormPage(operator.browser, f"{tab.replace('security', 'tools')}?{query}").text


@pytest.mark.long
def test_chromium_cannot_get_around_a_list_and_the_log_leads_to_an_exception(bed, browse):
    operator = bed.operator

    def wait_loads(host, expected):
        operator.wait_all(
            lambda: {host: str(sorted(browse(host).items()))}, str(sorted(expected.items())), "sites load"
        )

    with two_networks(bed) as tab:
        operator.call("wan/lan-settings", gateway=GATEWAY, name_servers=[NAME_SERVER])
        wait_loads("guests", EVERY_WAY)
        operator.call("block-lists", name="games")
        upload_list(operator, "games", b"# Games\n0.0.0.0 games.test\n||shared.news.test^\n")
        task(operator, tab, "Block websites", lists=["games"], networks=["guests"])
        operator.wait_applied(GATEWAY, "wan.gateway")
        assert (browse("guests"), browse("staff")) == ({"news": "plain"}, EVERY_WAY)
        assert "refuses ech.games.test: games.test in the list games." in explained(
            operator, tab, GUEST, "ech.games.test"
        )
        assert "does not block news.test" in explained(operator, tab, GUEST, "news.test")

        def allow_link():
            return re.findall(r'href="([^"]+website=ok\.games[^"]+)"', operator.page(tab))

        FormPage(
            operator.browser, html.unescape(operator.wait(allow_link, "the drop log has the name")[0])
        ).save()
        wait_loads("guests", {"news": "plain", "ok": "plain"})

        chain = operator.get("chains/chains/b2-web-filter/")
        (nf,) = chain["nfs"]
        nf["params"]["filters_dns"] = False
        fields = {name: chain[name] for name in ("name", "attachment", "match", "rate_pps", "nfs")}
        operator.send("PUT", "chains/chains/b2-web-filter/", fields)
        operator.apply("b2-web-filter")
        wait_loads("guests", {name: EVERY_WAY[name] for name in ("news", "shared", "ech", "ok")})
        entry = (
            r"v6\.games\.test \S+ tcp:443 \d+ web-filter of the chain \S+ games\.test in the list games Allow"
        )
        operator.wait(
            lambda: re.search(entry, FormPage(operator.browser, tab).text), "the connection is logged"
        )

        task(operator, tab, "Turn off web filter")
        wait_loads("guests", EVERY_WAY)
