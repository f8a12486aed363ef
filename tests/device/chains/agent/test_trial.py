"""A server measures itself, as a device that joined by the portal's line does: from the agent's archive."""

import json
import os
import subprocess
import sys
from pathlib import Path

from apps.chains.agent.server.self_test import TRIED
from apps.chains.engine.nfs.registry import MAKERS
from nfvportal.datapath.plane.jit.directory import cache_directory
from nfvportal.portal.fleet.agent_archive import agent_archive
from tests.bed.rack import loops_ensure
from tests.device.in_namespace import in_namespace, ip_json

IS_ROOT = os.geteuid() == 0


def test_every_type_of_ours_that_computes_is_tried() -> None:
    assert MAKERS.keys() - TRIED.keys() == {"waiter"}


@in_namespace
def test_classifier_and_server_carry_every_type_without_a_checkout(tmp_path: Path) -> None:
    loops_ensure()
    (tmp_path / "agent.zip").write_bytes(agent_archive())
    before = ip_json("link")
    done = subprocess.run(
        ["env", f"PYTHONPATH={tmp_path}/agent.zip", f"NFV_CACHE_DIR={cache_directory()}",
         sys.executable, "-m", "apps.chains.agent.server.self_test"],
        cwd=tmp_path, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    figures = json.loads(done.stdout)
    assert figures["hop_us"] > 0
    assert (figures.get("kernel_hop_us", 0) > 0) == IS_ROOT
    assert all(figures[f"{slug}.service_us_p50"] > 0 for slug in TRIED)
    assert ip_json("link") == before
