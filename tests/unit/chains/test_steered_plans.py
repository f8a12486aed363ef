"""Which chains get the kernel's path, what the page says of the others, and with which costs they are planned."""

import pytest

from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.formats.definition import definition_parse
from apps.chains.formats.device_spec import parse_classifier_spec, parse_server_spec
from apps.chains.formats.plan_json import node_formula
from apps.chains.models import AttachmentPoint, LatencySample
from apps.chains.services.attachments import attachment_save
from apps.chains.services.calibration import constants_now
from apps.chains.services.chains import chain_create
from apps.chains.services.telemetry import classifier_samples_ingest
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import DesiredState
from tests.support.chains import (
    PARAMS,
    agent_event,
    box_make,
    classifier_columns,
    deployed,
    devices_answer,
    plan_of,
    servers_report,
)

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("fabric")]
SURICATAS = "firewall", "suricata_inline_ids", "suricata_ips", "monitor"


@pytest.fixture
def box():
    made = box_make("box")
    servers_report(*shipped_types())
    return made


def chain_of(*types, **params):
    nfs = [
        {
            "name": f"nf-{at}",
            "type": one,
            "params": params.get(one, PARAMS.get(one, {})),
            "is_mptcp_aware": False,
        }
        for at, one in enumerate(types)
    ]
    body = {"name": "edge", "nfs": nfs, "attachment": "box", "rate_pps": 100, "replan": "off"}
    return chain_create(definition=definition_parse(body), actor=None)


def paths(box):
    """Return the classifier's paths, after checking that the server has the same steered forms."""
    devices_answer()
    specs = dict(DesiredState.objects.filter(device=box).values_list("role", "spec"))
    found = parse_classifier_spec(specs["chains.classifier"]).paths
    assert [one.steered for one in found] == [
        one.steered for one in parse_server_spec(specs["chains.server"]).paths
    ]
    return found


def steps(path):
    """Return the NFs of each segment of a steered form, by index; of a row, in steps."""
    index = {one.id: one.nf_index for one in path.steered.operators}
    return [
        [[index[one] for one in step] for step in each.steps] or index[each.entry]
        for each in path.steered.segments
    ]


def report_trial(box, **figures):
    event = agent_event("chains.trial.state", "box", hop_us=40.0, local_hop_us=30.0, **figures)
    Event.objects.filter(pk=event.pk).update(device_id=box.pk)


def test_programs_become_a_row_between_offloaded_segments_while_flow_offload_is_on(box):
    report_trial(box, kernel_hop_us=20.0)
    deployed(chain_of(*SURICATAS))
    there, back = paths(box)
    assert (steps(there), there.obstacle) == ([0, [[1, 2]], 3], "")
    assert steps(back) == [3, [[2], [1]], 0]
    assert all(one.table_flows for one in there.steered.segments)
    assert there.segments == ()

    attachment_save(
        point=AttachmentPoint.objects.get(device=box), fields={"offloads_flows": False}, actor=None
    )
    there, back = paths(box)
    assert (there.steered, there.obstacle) == (None, "flow offload is off at the attachment point")


@pytest.mark.parametrize(
    ("types", "params", "obstacle"),
    [
        (("firewall", "monitor"), {}, ""),
        (("suricata_ips", "url_filter"), {}, "nf-1 must see each packet in user space"),
        (("suricata_ips",), {"suricata_ips": {"releases_flows": True}}, "nf-0 releases flows"),
        (("suricata_ips", "nginx_cache"), {}, "nf-1 is a proxy"),
    ],
)
def test_other_chains_have_no_steered_form_and_say_why(box, types, params, obstacle):
    row = deployed(chain_of(*types, **params))
    there = paths(box)[0]
    assert (there.steered, there.obstacle) == (None, obstacle)
    classifier_samples_ingest(columns=classifier_columns(row, kernel_problem=[obstacle or None]))
    assert LatencySample.objects.get().counters.get("kernel_problem", "") == obstacle


def test_each_path_is_planned_with_its_own_costs(box):
    chain = chain_of(*SURICATAS)
    report_trial(box)
    in_user_space = plan_of(chain).content
    report_trial(box, kernel_hop_us=20.0)
    plan = plan_of(chain)
    assert "suricata_inline_ids ∥" in node_formula(plan.content["root"])
    assert plan.content["prediction"]["p50_us"] < in_user_space["prediction"]["p50_us"] / 2

    row = deployed(chain, plan)
    for second in range(6):
        columns = classifier_columns(
            row, row.live_at.timestamp() + second, kernel_stages=[1], latency_us_p50=[300.0]
        )
        classifier_samples_ingest(columns=columns)
    assert plan_of(chain).content["prediction"]["p50_us"] == pytest.approx(300, rel=0.1)
    assert constants_now("another").hop_us == 40.0
