"""Requests chains as another app does."""

import pytest

from apps.chains.models import NfType
from apps.chains.services import apply_job
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.jobs import services as jobs
from tests.support.chains import box_make
from tests.support.interfaces import act, query

CORE_BPS = 80e6  # 1,000 bytes per 100 us


@pytest.fixture
def box(catalogue, monkeypatch):
    """An attachment point with two cores at the site branch."""
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)
    monkeypatch.setattr(apply_job, "POLL_S", 0.02)
    monkeypatch.setattr(apply_job, "DRAIN_WITHIN_S", 0)  # the simulated agents do not report draining
    NfType.objects.filter(slug="monitor").update(service={"mean_us": 100, "scv": 1, "is_waiting": False})
    Site.objects.create(name="hq")
    return box_make("box", "branch")


def demand(port=1, cores=0.1, **fields):
    match = {"dst": "10.2.0.200/32", "proto": "udp", "dst_port": [port]}
    rate = {"rate_bps": cores * CORE_BPS, "packet_bytes": 1000}
    return {"chain": f"c{port}", "functions": [{"type": "monitor"}], "match": match, **rate, **fields}


def places(**fields):
    return query("chains.places", source_site="branch", destination_site="hq", **demand(**fields))["places"]


def ensure(**fields):
    return act("chains.ensure", owner="test", attachment="box", **demand(**fields)).output["state"]


def status():
    return query("chains.status", chains=["c1"])["chains"][0]
