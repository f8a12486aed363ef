"""Prometheus' own ``promtool`` takes our metrics and the example rules."""

import json
import re
import shutil
import subprocess
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest
from django.utils import timezone
from prometheus_client import generate_latest

from apps.wan.pairs.portal.models import LinkLatest, LinkState, SitePair, WanLink
from nfvportal.portal.inventory.models import Device, Link
from nfvportal.portal.runtime.health.metrics import network_families, network_metrics
from tests import CHECKOUT
from tests.support.alarms import alarm_make
from tests.support.people import token_client

pytestmark = pytest.mark.slow

RULES = CHECKOUT / "nfvportal/portal/runtime/health/prometheus_rules.yml"
TESTS = Path(__file__).with_name("prometheus_rules_test.yml")


def test_the_network_is_written_as_the_library_would(pair: SitePair) -> None:
    Device.objects.update(status="online")
    Link.objects.update(provider='a "b" \\ c\nd')
    alarm_make()
    expected = generate_latest(SimpleNamespace(collect=network_families))
    assert rb'provider="a \"b\" \\ c\nd"' in expected
    assert b"".join(network_metrics()) == expected


@pytest.fixture(scope="session")
def promtool(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The program: this machine's, or unpacked from Debian's package ``prometheus``."""
    if found := shutil.which("promtool"):
        return found
    folder = tmp_path_factory.mktemp("prometheus")
    if shutil.which("apt-get") is None:
        pytest.skip("there is neither promtool nor apt-get")
    done = subprocess.run(
        ["apt-get", "download", "prometheus"],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    if done.returncode:
        pytest.skip(f"Debian's package prometheus cannot be fetched: {done.stderr.strip()[-200:]}")
    (package,) = folder.glob("*.deb")
    subprocess.run(["dpkg", "-x", package, folder], check=True)
    package.unlink()
    return str(folder / "usr/bin/promtool")


def promtool_run(promtool: str, *arguments: str, cwd: Path, text: str = "") -> None:
    """Fail with what promtool says."""
    done = subprocess.run(
        [promtool, *arguments], cwd=cwd, input=text, capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


def test_example_rules_are_valid_and_fire_when_they_should(promtool: str, tmp_path: Path) -> None:
    for path in (RULES, TESTS):
        shutil.copy(path, tmp_path)
    promtool_run(promtool, "check", "rules", RULES.name, cwd=tmp_path)
    promtool_run(promtool, "test", "rules", TESTS.name, cwd=tmp_path)


def test_links_sites_and_alarms_are_metrics(promtool: str, pair: SitePair, tmp_path: Path) -> None:
    now = timezone.now()
    for row in WanLink.objects.select_related("link"):
        state = "down" if row.link.name == "dsl" else "up"
        for device in (pair.gateway_a_id, pair.gateway_b_id):
            LinkState.objects.create(wan_link=row, device_id=device, state=state, since=now)
        age = timedelta(minutes=3 if row.link.name == "lte" else 0)
        LinkLatest.objects.create(
            wan_link=row, at=now - age, rtt_ms=12.5, loss_ratio=0.01, rx_bps=1e6, tx_bps=2e6
        )
    alarm_make(site_id=pair.gateway_a.site_id)
    text = token_client("viewer").get("/metrics").content.decode()
    promtool_run(promtool, "check", "metrics", cwd=tmp_path, text=text)
    lines = text.splitlines()
    assert 'nfvportal_site_up{pair="branch-hq",site="branch"} 1.0' in lines
    assert 'nfvportal_alarms_open{kind="wan.link_down",severity="warning",site="branch"} 1.0' in lines
    up = {
        line.split('link="')[1].split('"')[0]: line[-3:]
        for line in lines
        if line.startswith("nfvportal_link_up{")
    }
    assert up == {"dsl": "0.0", "fiber": "1.0", "lte": "1.0"}
    measured = [line for line in lines if line.startswith("nfvportal_link_round_trip_seconds{")]
    assert len(measured) == 2, "what is old is left out"
    assert measured[0].endswith(" 0.0125")


def test_the_dashboard_asks_only_for_documented_metrics_in_valid_promql(tmp_path: Path) -> None:
    panels = json.loads(RULES.with_name("grafana_dashboard.json").read_text())["panels"]
    queries = [target["expr"].replace("$site", ".*") for panel in panels for target in panel["targets"]]
    named = set(re.findall(r"nfvportal_\w+", " ".join(queries)))
    assert "nfvportal_uplink_up" in named
    assert named <= set(re.findall(r"nfvportal_\w+", (CHECKOUT / "docs/reference/metrics.md").read_text()))
    if not shutil.which("promtool"):
        pytest.skip("needs promtool")
    rules = [{"record": f"query{at}", "expr": each} for at, each in enumerate(queries)]
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    subprocess.run(["promtool", "check", "rules", tmp_path / "rules.yml"], check=True, capture_output=True)
